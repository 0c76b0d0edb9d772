// Checks the six rules of ADR 6 for each way into a lock, each form of a result, and each ending of a call.
import { setImmediate as nextTurn } from 'node:timers/promises';
import { describe, expect, it, jest } from '@jest/globals';
import { ExternalContextCreator } from '@nestjs/core';
import { EventEmitter2, EventEmitterModule } from '@nestjs/event-emitter';
import { LockModule, LockService } from 'nestjs-locked';
import { freezeTime, startApp } from '../../support/applications/apps.js';
import { CheckedCall, getResult, type Outcome, OWN_ERROR } from './checked-call.js';
import { Consumer } from './consumer.js';
import { RESULT_FORMS, type ResultForm } from './result-forms.js';
import { SlowBackend } from './slow.backend.js';
import { KEY, OPTIONS, OTHER_KEY, type WayIn, WAYS_IN } from './ways-in.js';

interface Ending {
  readonly outcome: Outcome;
  readonly handsOnKey?: boolean;
  readonly isDuringWait?: boolean;
  cause?(cell: { locks: LockService; backend: SlowBackend; consumer: Consumer }): unknown;
  appliesTo?(way: WayIn, form: ResultForm): boolean | undefined;
}

const ENDINGS: Readonly<Record<string, Ending>> = {
  'the method returns': { outcome: 'returned' },
  'the method throws': { outcome: 'thrown' },
  'the consumer cancels': {
    outcome: 'canceled',
    cause: ({ consumer }) => consumer.cancel(),
    appliesTo: (way, form) => way.isHandler ?? !form.isPromise,
  },
  'maxHoldMs is over': {
    outcome: 'lost',
    handsOnKey: true,
    cause: () => jest.advanceTimersByTime(OPTIONS.maxHoldMs),
    appliesTo: (way) => !way.lacksMaxHold,
  },
  'the lock is released by force': {
    outcome: 'lost',
    handsOnKey: true,
    cause: async ({ locks }) => locks.forceRelease(KEY, (await locks.inspect(KEY)).holders[0]!),
  },
  'the backend forgets the lock': {
    outcome: 'lost',
    cause: ({ backend }) => backend.revoke(KEY),
  },
  'the lock is lost during the wait for a lower one': {
    outcome: 'lost',
    isDuringWait: true,
    cause: ({ backend }) => backend.revoke(KEY),
    appliesTo: (way) => way.waitsForOtherKey,
  },
};
const EXPECTED_RESULTS = { returned: 'success', thrown: OWN_ERROR, canceled: 'success', lost: 'LOCK_LOST' };

/** Lets all code run that can. Nothing here does I/O, so the number of turns does not depend on the machine. */
async function settle(): Promise<void> {
  for (let turn = 0; turn < 15; turn += 1) await nextTurn();
}

/** Starts an application with one method, and returns a function that checks a call of it with an ending. */
async function prepare(way: WayIn, form: ResultForm): Promise<(ending: Ending) => Promise<string[]>> {
  class Service {
    declare method: ResultForm['method'];
  }
  // Decorators store their metadata on the function, so each class needs its own copy.
  const descriptor = { value: form.method.bind(undefined), writable: true, configurable: true };
  const decorators = [...(way.decorators ?? []), Reflect.metadata('design:returntype', form.returnType)];
  Object.defineProperty(
    Service.prototype,
    'method',
    Reflect.decorate(decorators, Service.prototype, 'method', descriptor),
  );

  freezeTime();
  const backend = new SlowBackend();
  const imports = [LockModule.forRoot({ backend, leaseMs: 600_000, drainMs: 0 }), EventEmitterModule.forRoot()];
  const app = await startApp({ imports, providers: [Service] });
  const [service, locks] = [app.get(Service), app.get(LockService)];
  const handler = app.get(ExternalContextCreator).create(service, service.method as () => unknown, 'method');

  const start = async (call: CheckedCall): Promise<unknown> => {
    if (way.isHandler) return (await handler(call)).result;
    return way.call ? way.call(locks, () => service.method(call)) : service.method(call);
  };

  return async ({ outcome, handsOnKey, isDuringWait, cause }) => {
    const call = new CheckedCall(locks, app.get(EventEmitter2), form.limit, outcome, !handsOnKey);
    const consumer = new Consumer(
      (place) => call.check(3, `current() in ${place}`, LockService.current(), undefined),
      form.hasSlowConsumer ? call.mayFinish.promise : undefined,
    );
    const blocker = isDuringWait ? await backend.hold(OTHER_KEY) : undefined;
    let result = 'pending';
    void getResult(consumer.read(start(call))).then(async (settled) => {
      result = settled;
      const mayBeLate = form.limit === 'teardown' || form.limit === 'early-end';
      if (outcome === 'lost' || consumer.hasUnsubscribed || mayBeLate) return;
      call.check(5, 'the list of locked keys at the end of the result', String(await backend.heldKeys()), '');
    });
    const steps = [
      () => call.trigger.next(),
      () => cause?.({ locks, backend, consumer }),
      () => (call.mayFinish.resolve(), blocker?.release()),
    ];
    for (const step of steps) await settle().then(step);
    await settle();

    call.check(4, 'the method', call.state, isDuringWait ? 'waiting' : 'finished');
    call.check(5, 'the result', result, EXPECTED_RESULTS[outcome]);
    call.check(6, 'the list of locked keys afterwards', String(await backend.heldKeys()), '');
    await call.checkLeftover();
    return [...call.violations];
  };
}

describe.each(Object.entries(WAYS_IN))('under %s', (_way, way) => {
  const forms = Object.entries(RESULT_FORMS).filter(([, form]) => form.isPromise ?? !way.needsPromise);

  it.each(forms)('%s keeps the rules', async (_form, form) => {
    const check = await prepare(way, form);
    const violations: string[] = [];
    for (const [name, ending] of Object.entries(ENDINGS)) {
      if (ending.appliesTo && !ending.appliesTo(way, form)) continue;
      violations.push(...(await check(ending)).map((violation) => `if ${name}, ${violation}`));
    }
    expect(violations).toEqual([]);
  });
});

it('a method without a lock breaks the rules', async () => {
  const check = await prepare({}, { returnType: Promise, method: (work) => work.run() });
  const rules = (await check({ outcome: 'lost' })).map((violation) => violation.split(':')[0]);
  expect(new Set(rules)).toEqual(new Set(['rule 1', 'rule 2', 'rule 3', 'rule 5']));
});
