import { beforeEach, describe, expect, it } from '@jest/globals';
import { Injectable } from '@nestjs/common';
import { defer, lastValueFrom, Observable, of, toArray } from 'rxjs';
import {
  type LockBusyContext,
  Locked,
  type LockedOptions,
  LockModule,
  LockService,
  LockNotAcquiredError,
} from 'nestjs-locked';
import { LockDashboardModule } from 'nestjs-locked/dashboard';
import { RedisBackend } from 'nestjs-locked/redis';
import { captureError, getQueueCounts, startApp, startAppWith, until } from '../support/applications/apps.js';

let received: LockBusyContext[] = [];
let ran = 0;

function remember<Answer>(answer: Answer): (busy: LockBusyContext) => Answer {
  return (busy) => {
    received.push(busy);
    return answer;
  };
}

@Injectable()
class Jobs {
  @Locked('job', { onBusy: 'skip' })
  async skip(): Promise<string | undefined> {
    return this.run();
  }

  @Locked('job', { onBusy: 'skip', waitMs: 10_000 })
  async patientSkip(): Promise<string | undefined> {
    return this.run();
  }

  @Locked(['job', 'b'], { onBusy: remember('busy') })
  async answer(): Promise<string> {
    return this.run();
  }

  @Locked('job', { onBusy: async () => 'busy later' })
  async answerLater(): Promise<string> {
    return this.run();
  }

  @Locked('job', {
    onBusy: ({ error }) => {
      throw new Error(`mine: ${error.code}`);
    },
  })
  async fail(): Promise<string> {
    return this.run();
  }

  @Locked('job', { onBusy: 'throw', waitMs: 0 })
  async refuse(): Promise<string> {
    return this.run();
  }

  @Locked('job', { onBusy: 'skip' })
  skipObservable(): Observable<string | undefined> {
    return of(this.run());
  }

  @Locked('job', { onBusy: remember('busy') })
  answerObservable(): Observable<string> {
    return of(this.run());
  }

  @Locked('job', { onBusy: () => of('busy', 'twice') })
  answerByObservable(): Observable<string> {
    return of(this.run());
  }

  @Locked('job', { onBusy: 'skip' })
  async *skipGenerator(): AsyncGenerator<string> {
    yield this.run();
  }

  @Locked('job', { onBusy: () => 'busy' })
  async *answerGenerator(): AsyncGenerator<string> {
    yield this.run();
  }

  @Locked('outer', { onBusy: 'skip' })
  async nested(): Promise<string | undefined> {
    return this.refuse();
  }

  @Locked('outer', { onBusy: 'skip' })
  nestedObservable(): Observable<string | undefined> {
    return defer(() => this.refuse());
  }

  @Locked('outer', { onBusy: 'skip' })
  async *nestedGenerator(): AsyncGenerator<string> {
    yield await this.refuse();
  }

  private run(): string {
    ran += 1;
    return 'ran';
  }
}

beforeEach(() => {
  received = [];
  ran = 0;
});

async function all(items: AsyncIterable<string>): Promise<string[]> {
  const seen: string[] = [];
  for await (const item of items) seen.push(item);
  return seen;
}

const cases: [answer: string, call: (jobs: Jobs) => Promise<unknown>, busy: unknown, free: unknown][] = [
  ["undefined for 'skip'", (jobs) => jobs.skip(), undefined, 'ran'],
  ['the result of a function', (jobs) => jobs.answer(), 'busy', 'ran'],
  ['the resolved value of an async function', (jobs) => jobs.answerLater(), 'busy later', 'ran'],
  ["an Observable of undefined for 'skip'", (jobs) => list(jobs.skipObservable()), [undefined], ['ran']],
  ['an Observable of the result of a function', (jobs) => list(jobs.answerObservable()), ['busy'], ['ran']],
  ['the Observable that a function returns', (jobs) => list(jobs.answerByObservable()), ['busy', 'twice'], ['ran']],
  ["an empty generator for 'skip'", (jobs) => all(jobs.skipGenerator()), [], ['ran']],
  ['a generator of the result of a function', (jobs) => all(jobs.answerGenerator()), ['busy'], ['ran']],
];

function list(observable: Observable<unknown>): Promise<unknown[]> {
  return lastValueFrom(observable.pipe(toArray()));
}

describe('onBusy', () => {
  it.each(cases)('answers a busy call with %s', async (_answer, call, busy, free) => {
    const [service, locks] = await startAppWith(Jobs);
    const other = await locks.acquire('job');
    const events: string[] = [];
    locks.subscribe(({ type }) => void events.push(type));
    expect(await call(service)).toEqual(busy);
    // At once, because the default of waitMs does not apply.
    expect(events).not.toContain('queued');
    expect(ran).toBe(0);
    await other.release();
    expect(await call(service)).toEqual(free);
    expect(ran).toBe(1);
  });

  it('passes the keys and the error to a function', async () => {
    const [service, locks] = await startAppWith(Jobs);
    const other = await locks.acquire('job');
    await service.answer();
    expect(received).toEqual([{ key: 'b + job', keys: ['b', 'job'], error: expect.any(LockNotAcquiredError) }]);
    await other.release();
  });

  it('rejects with the error that a function throws', async () => {
    const [service, locks] = await startAppWith(Jobs);
    await locks.acquire('job');
    expect(await captureError(service.fail())).toMatchObject({ message: 'mine: LOCK_NOT_ACQUIRED' });
  });

  it('waits if waitMs is given', async () => {
    const [service, locks] = await startAppWith(Jobs);
    const other = await locks.acquire('job');
    const skipping = service.patientSkip();
    await until(async () => (await getQueueCounts(locks, 'job')).waiters === 1);
    await other.release();
    expect(await skipping).toBe('ran');
  });

  it('does not apply to a lock that the body fails to acquire', async () => {
    const [service, locks] = await startAppWith(Jobs);
    await locks.acquire('job');
    const errors = [
      await captureError(service.nested()),
      await captureError(list(service.nestedObservable())),
      await captureError(all(service.nestedGenerator())),
    ];
    for (const error of errors) expect(error).toMatchObject({ code: 'LOCK_NOT_ACQUIRED', key: 'job' });
    expect(await getQueueCounts(locks, 'outer')).toEqual({ holders: 0, waiters: 0 });
  });

  it('does not apply to an abort or a closed manager', async () => {
    const options: LockedOptions = { onBusy: 'skip', signal: AbortSignal.abort(new Error('aborted')) };
    @Injectable()
    class Aborted {
      @Locked('job', options)
      async run(): Promise<void> {}

      @Locked('job', options)
      observe(): Observable<void> {
        return of(undefined);
      }
    }
    const app = await startApp({ imports: [LockModule.forRoot()], providers: [Aborted] });
    expect(await captureError(app.get(Aborted).run())).toMatchObject({ message: 'aborted' });
    expect(await captureError(lastValueFrom(app.get(Aborted).observe()))).toMatchObject({ message: 'aborted' });

    const [service, locks] = await startAppWith(Jobs);
    await locks.close();
    expect(await captureError(service.skip())).toMatchObject({ code: 'LOCK_BACKEND' });
  });
});

describe('the option signal', () => {
  const closing = new AbortController();

  @Injectable()
  class Patient {
    readonly closing = closing;

    @Locked('job', { waitMs: Infinity, signal: (_name: string, signal?: AbortSignal) => signal })
    async abortable(name: string, _signal?: AbortSignal): Promise<string> {
      return name;
    }

    @Locked('job', {
      waitMs: Infinity,
      signal(this: Patient) {
        return this.closing.signal;
      },
    })
    observe(): Observable<never> {
      throw new Error('never called');
    }

    @Locked('job', { signal: (() => 'no signal') as unknown as () => AbortSignal })
    async mistaken(): Promise<void> {}
  }

  it('rejects only the waiting calls whose signal aborts, from an argument or from the instance', async () => {
    const [patient, locks] = await startAppWith(Patient);
    const holder = await locks.acquire('job');
    const abort = new AbortController();
    const aborted = [
      captureError(patient.abortable('aborted', abort.signal)),
      captureError(lastValueFrom(patient.observe())),
    ];
    const others = [patient.abortable('other', new AbortController().signal), patient.abortable('without')];
    await until(async () => (await getQueueCounts(locks, 'job')).waiters === 4);
    const reason = new Error('enough');
    for (const each of [abort, closing]) each.abort(reason);
    expect(await Promise.all(aborted)).toEqual([reason, reason]);
    await holder.release();
    expect(await Promise.all(others)).toEqual(['other', 'without']);
    await expect(patient.mistaken()).rejects.toThrow(
      'Patient.mistaken: signal must be an AbortSignal, not "no signal"',
    );
  });
});

/** The value of an option whose setting the configuration does not have. */
const unset = undefined;

@Injectable()
class Orders {
  @Locked('order', { onBusy: 'skip', waitMs: unset, service: unset, signal: unset, mode: unset, leaseMs: unset })
  async ship(): Promise<string | undefined> {
    return 'shipped';
  }
}

describe('an option that is undefined counts as not set', () => {
  const imports = [LockModule.forRoot({ waitMs: Infinity, name: unset, backend: unset })];

  it('so a call with onBusy does not wait', async () => {
    const app = await startApp({ imports, providers: [Orders] });
    const [orders, locks] = [app.get(Orders), app.get(LockService)];
    const lock = await locks.acquire('order');
    expect(await orders.ship()).toBeUndefined();
    await lock.release();
    expect(await orders.ship()).toBe('shipped');
  });

  it('so RedisBackend connects in the other way', async () => {
    const options = { url: unset, client: unset, options: { port: 1 } };
    await new RedisBackend(options as ConstructorParameters<typeof RedisBackend>[0]).close();
  });

  it('so the factory of LockDashboardModule may return it, whatever its name is', async () => {
    const useFactory = () => ({ path: unset, guard: unset, hosts: unset, insecure: true });
    await startApp({ imports: [...imports, LockDashboardModule.forRootAsync({ useFactory })] });
  });
});
