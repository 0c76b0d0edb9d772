import { once } from 'node:events';
import { afterEach, beforeEach, describe, expect, it, jest } from '@jest/globals';
import { Injectable, type Provider } from '@nestjs/common';
import { Cron, Interval, ScheduleModule } from '@nestjs/schedule';
import { Test, type TestingModule } from '@nestjs/testing';
import {
  JobScheduler,
  LeaderElection,
  type Lock,
  LockConfigError,
  Locked,
  LockModule,
  type LockModuleOptions,
  LockService,
  OnOneInstance,
  WithoutOverlapping,
} from 'nestjs-locked';
import type { LockBackend } from 'nestjs-locked/backend';
import { LockDashboardModule } from 'nestjs-locked/dashboard';
import { MemoryBackend } from 'nestjs-locked/memory';
import { fence } from 'nestjs-locked/transactions';
import { LockDashboardService } from '../../../../../lib/features/dashboard/lock-dashboard.service.js';
import type { CallerView, ViewModel } from '../../../../../lib/features/diagnostics/survey/survey.interface.js';
import { advanceSeconds, freezeTime, LogCollector } from '../../../../support/applications/apps.js';
import { trackPromise } from '../../../../support/backends/test-cluster.js';
import { Deferred } from '../../../../support/time/deferred.js';
import { triggerReporter } from '../../../../unit/features/diagnostics/trigger-reporter.js';

const HOUR = 3_600;
const hang = (): Promise<never> => new Promise(() => undefined);

/** A replica with the dashboard module, whose connection to the shared backend can fail. */
class Replica {
  /** Returns whether the backend refuses a request. */
  refuses: (request: 'read' | 'write', name: string) => boolean = () => false;
  /** The key or the record of each request. */
  readonly requests: string[] = [];
  readonly log = new LogCollector();
  module!: TestingModule;

  get locks(): LockService {
    return this.module.get(LockService);
  }

  connect(): LockBackend {
    const { records } = memory;
    const send = async <T>(kind: 'read' | 'write', name: string, request: () => T): Promise<Awaited<T>> => {
      this.requests.push(name);
      if (this.refuses(kind, name)) throw new Error('READONLY at redis://app:sesame@db');
      return await request();
    };
    return {
      name: 'redis',
      claim: (request) => {
        const claim = memory.claim(request);
        return {
          attempt: (options) => send('write', request.key, () => claim.attempt(options)),
          renew: (leaseMs) => send('write', request.key, () => claim.renew(leaseMs)),
          withdraw: () => send('write', request.key, () => claim.withdraw()),
        };
      },
      inspect: (key) => send('read', key, () => memory.inspect(key)),
      list: (options) => memory.list(options),
      evict: (key, id) => memory.evict(key, id),
      records: {
        read: (name) => send('read', name, () => records.read(name)),
        write: (name, next, version) => send('write', name, () => records.write(name, next, version)),
        async *list(prefix) {
          for await (const record of await send('read', prefix, () => records.list(prefix)))
            yield await send('read', record.name, () => record);
        },
      },
    };
  }

  async look(key?: string): Promise<ViewModel> {
    const response = this.module.get(LockDashboardService).getState('', key);
    const tracked = trackPromise(response);
    for (let step = 0; step < 50 && tracked.state === 'pending'; step += 1) await advanceSeconds(step < 10 ? 0 : 0.1);
    return (await response).state;
  }

  /** Returns the state of the page, and the kind and the severity of each finding. */
  async summarize(): Promise<string[]> {
    const { findings, state } = await this.look();
    return [state, ...findings.map(({ kind, severity }) => `${severity} ${kind}`)];
  }

  async stop(): Promise<void> {
    replicas.delete(this);
    await Promise.all([this.module.close(), pass(5)]);
  }
}

let memory: MemoryBackend;
let replicas: Set<Replica>;

beforeEach(() => {
  freezeTime();
  jest.setSystemTime(Date.UTC(2030, 0, 1, 5, 59));
  memory = new MemoryBackend({ expires: true });
  replicas = new Set();
});

async function closeReplicas(): Promise<void> {
  await Promise.all([...[...replicas].map(({ module }) => module.close()), advanceSeconds(10)]);
}

async function start(providers: Provider[] = [], options: LockModuleOptions = {}): Promise<Replica> {
  const replica = new Replica();
  const imports = [
    LockModule.forRoot({ backend: replica.connect(), drainMs: 0, ...options }),
    LockDashboardModule.forRoot({ insecure: true }),
    ScheduleModule.forRoot(),
  ];
  replica.module = await Test.createTestingModule({ imports, providers }).setLogger(replica.log).compile();
  await replica.module.init();
  replicas.add(replica);
  return replica;
}

/** Lets time pass, and calls `work` twice a second. */
async function pass(seconds: number, work = (): unknown => undefined): Promise<void> {
  for (let passed = 0; passed < seconds; passed += 0.5) {
    work();
    await advanceSeconds(0.5);
    for (const { locks } of replicas) triggerReporter(locks);
  }
}

function serve({ locks }: Replica, key = 'order:1'): void {
  void trackPromise(locks.run(key, { waitMs: 0 }, () => undefined));
}

describe('the page', () => {
  afterEach(closeReplicas);

  it('is not calm while the backend answers reads and grants no locks, although nobody asks for one', async () => {
    const web = await start();
    web.refuses = (request) => request === 'write';
    expect(await web.summarize()).toEqual(['incomplete']);
    await pass(6);
    expect((await web.look()).findings).toMatchObject([{ sentence: expect.stringMatching(/test lock.+READONLY/) }]);
    web.refuses = () => false;
    await pass(6);
    expect(await web.summarize()).toEqual(['ok']);
  });

  it('counts the calls that the backend has failed, even if their process cannot store its report', async () => {
    const web = await start();
    web.refuses = (request, name) => request === 'write' && /^(order|report)/.test(name);
    await pass(1, () => serve(web));
    await pass(6);
    const { figures, findings } = await web.look();
    expect(figures).toMatchObject({ failed: { value: 2 }, busy: { value: 0 } });
    expect(findings).toMatchObject([{ severity: 'warning', sentence: expect.stringMatching(/2 calls.+READONLY/) }]);
    expect(JSON.stringify(findings)).not.toContain('sesame');
    await pass(60);
    expect(await web.summarize()).toEqual(['ok', 'notice failed-calls']);
  });

  it('warns of a replica that has gone silent for four minutes, and then keeps a notice', async () => {
    const [web, other] = [await start(), await start()];
    await pass(4, () => serve(other));
    other.refuses = () => true;
    const summaries = [];
    for (const seconds of [8, 220, 20, 400]) {
      await pass(seconds);
      summaries.push(await web.summarize());
    }
    const warning = ['warning', 'warning silent-process'];
    expect(summaries).toEqual([warning, warning, ['ok', 'notice silent-process'], ['ok']]);
  });

  it('stays calm if replicas stop or go idle, and keeps their figures while they send nothing', async () => {
    const [web, idle, stopped] = [await start(), await start(), await start()];
    await pass(4, () => [serve(idle), serve(stopped, 'order:2')]);
    const lock = await web.locks.acquire('b');
    await Promise.all([idle, stopped].map(({ locks }) => locks.tryAcquire('b')));
    await lock.release();
    await stopped.stop();
    await pass(8);
    idle.requests.length = 0;
    await pass(30);
    const { figures, findings, processes, state } = await web.look();
    expect([state, findings, figures.busy.value]).toEqual(['ok', [], 2]);
    expect(processes.map((process) => process.state).toSorted()).toEqual(['idle', 'idle', 'stopped']);
    // Looking does not make a replica report, and the probe ends with the last look.
    web.requests.length = 0;
    await pass(30);
    expect([idle.requests, web.requests]).toEqual([[], []]);
  });

  it('does not make a replica send anything after its start, if that replica uses no lock', async () => {
    const unused = await start();
    await pass(1);
    unused.requests.length = 0;
    await pass(600);
    expect(unused.requests).toEqual([]);
  });

  it('has a report for a key that stays locked for minHoldMs after its call has ended', async () => {
    const [web, other] = [await start(), await start()];
    await other.locks.run('order:1', { minHoldMs: 120_000 }, () => undefined);
    for (let looks = 0; looks < 8; looks += 1) {
      await pass(3);
      expect(await web.look()).toMatchObject({ findings: [], gaps: [] });
    }
  });

  it('names a holder that hangs, whatever options its waiters have', async () => {
    const web = await start();
    for (let count = 0; count < 6; count += 1)
      void trackPromise(web.locks.run('order:1', { waitMs: Infinity, onLost: 'ignore' }, hang));
    await pass(9);
    const { findings, keys } = await web.look();
    expect([keys.rows, findings]).toMatchObject([[{ waiters: 5 }], [{ kind: 'long-hold' }]]);
  });

  it('measures for how long a hold has blocked others, and not for how long it has lasted', async () => {
    const web = await start();
    void trackPromise(web.locks.run('order:1', hang));
    await pass(10);
    serve(web);
    await pass(190);
    void trackPromise(web.locks.run('order:1', { waitMs: Infinity }, hang));
    await pass(10);
    expect(await web.summarize()).toEqual(['ok', 'notice long-hold']);
    await pass(180);
    expect(await web.summarize()).toContain('warning long-hold');
  });

  it('counts a short wait that AbortSignal.timeout() ends as a timeout, which is not the fault of a later hold', async () => {
    const web = await start();
    const lock = await web.locks.acquire('order:1');
    const controller = new AbortController();
    void trackPromise(web.locks.run('order:1', { signal: controller.signal }, hang));
    await pass(0.5);
    controller.abort(new DOMException('The operation timed out', 'TimeoutError'));
    await lock.release();
    await pass(6);
    for (let count = 0; count < 2; count += 1) void trackPromise(web.locks.run('order:1', hang));
    await pass(10);
    expect((await web.summarize()).slice(1)).toEqual(['warning timeouts', 'notice long-hold']);
  });

  it('counts the calls whose fence fails', async () => {
    const query = (): Promise<never> => Promise.reject(new LockConfigError('no route to postgres://app:sesame@db'));
    const web = await start();
    void trackPromise(web.locks.run('order:1', () => fence({ dialect: 'postgres', query })));
    await pass(6);
    const { findings } = await web.look();
    expect(findings).toMatchObject([{ severity: 'warning', sentence: expect.stringMatching(/1 call.+no route/) }]);
    expect(JSON.stringify(findings)).not.toContain('sesame');
  });

  it('names no leader whose work fails because it is stopped', async () => {
    const [web, old] = [await start(), await start()];
    const lead = ({ signal }: Lock): Promise<never> => once(signal, 'abort').then(() => Promise.reject(new Error()));
    void trackPromise(old.locks.runAsLeader('mailbox', lead));
    await pass(4);
    await old.stop();
    expect(await web.summarize()).toEqual(['ok']);
  });

  it('has no finding after a deployment in which a leader has fenced its last step', async () => {
    const [web, old] = [await start(), await start([], { drainMs: 4_000 })];
    const query = async (_sql: string, [key, token]: unknown[]) => [{ key, token }];
    const lead = ({ signal }: Lock) => once(signal, 'abort').then(() => fence({ dialect: 'postgres', query }));
    void old.locks.runAsLeader('outbox', lead);
    await pass(4);
    await old.stop();
    expect([await web.summarize(), old.log.errors]).toEqual([['ok'], []]);
  });

  it.each<[string, MethodDecorator, string]>([
    ['no other lock', () => undefined, '0 6 * * *'],
    ['@WithoutOverlapping and a skipped tick', WithoutOverlapping() as MethodDecorator, '0,10 0 6 * * *'],
    ['@Locked', Locked('billing') as MethodDecorator, '0 6 * * *'],
  ])('has one warning for a job with %s that a shutdown has interrupted', async (_lock, Decorator, cron) => {
    @Injectable()
    class Billing {
      @Cron(cron)
      @OnOneInstance({ key: 'billing' })
      @Decorator
      async run(): Promise<void> {
        await hang();
      }
    }
    const old = await start([Billing], { leaseMs: 30_000 });
    await pass(80);
    const web = await start();
    await old.stop();
    expect((await web.summarize()).filter((line) => line.startsWith('warning '))).toEqual(['warning lost-locks']);
    await pass(45);
    expect((await web.summarize()).slice(1)).toEqual(['warning crashed-run']);
  });

  it('names a leader that fails, until a replica leads for longer', async () => {
    const failing = Object.assign(new Error('password sesame'), { code: 'EAUTH' });
    const first = await start();
    void first.locks.runAsLeader('mailbox', () => Promise.reject(failing));
    await pass(330);
    const { findings } = await first.look();
    expect(findings).toMatchObject([{ severity: 'warning', sentence: expect.stringMatching(/`mailbox`.+EAUTH/) }]);
    expect(JSON.stringify(findings)).not.toContain('sesame');
    @Injectable()
    @LeaderElection('mailbox')
    class Mailbox {
      onLeadershipAcquired(): void {}
    }
    await start([Mailbox]);
    await pass(2);
    expect(JSON.stringify((await first.look()).findings)).not.toContain('not done');
    await pass(7);
    expect(await first.summarize()).toEqual(['ok', 'notice failed-leader']);
  });

  describe.each<[string, (lock: Lock, locks: LockService) => Promise<unknown>]>([
    ['has stepped down', (lock) => lock.release()],
    [
      'has lost its key',
      async (_, locks) => locks.forceRelease('mailbox', (await locks.inspect('mailbox')).holders[0]!),
    ],
  ])('a leader that %s', (_name, end) => {
    it.each([
      ['start hook', 0],
      ['stop hook', 0],
      ['start hook', Infinity],
    ])('is a warning for as long as its %s is pending, with a drainMs of %d', async (hook, drainMs) => {
      const pending = new Deferred();
      let first!: Lock;
      @Injectable()
      @LeaderElection('mailbox')
      class Mailbox {
        onLeadershipAcquired = (lock: Lock): unknown => ((first ??= lock), hook === 'start hook' && pending.promise);
        onLeadershipLost = (): unknown => hook === 'stop hook' && pending.promise;
      }
      const replica = await start([Mailbox], { drainMs });
      await pass(1);
      await end(first, replica.locks);
      await pass(9);
      expect(await replica.summarize()).not.toContain('warning overdue-leader');
      await pass(330);
      expect(await replica.summarize()).toEqual(['warning', 'warning overdue-leader']);
      pending.resolve();
      await pass(6);
      expect(await replica.summarize()).toEqual(['ok']);
    });
  });

  it('has only a notice about a callback that has not returned once its key has another leader', async () => {
    const [first, second] = [await start(), await start()];
    void first.locks.runAsLeader('mailbox', hang);
    await pass(1);
    await first.locks.forceRelease('mailbox', (await first.locks.inspect('mailbox')).holders[0]!);
    await pass(20);
    expect(await second.summarize()).toContain('warning overdue-leader');
    void second.locks.runAsLeader('mailbox', ({ signal }) => once(signal, 'abort'));
    await pass(6);
    expect(await second.summarize()).toEqual(['ok', 'notice overdue-leader']);
  });

  it('does not warn again about a leader that has failed when a deployment replaces its successor', async () => {
    const [old, web] = [await start([], { drainMs: 1_000 }), await start()];
    const lead = jest.fn(({ signal }: Lock) => once(signal, 'abort'));
    lead.mockImplementationOnce(() => new Promise((_, reject) => setTimeout(reject, 20_000, new Error())));
    void old.locks.runAsLeader('mailbox', lead);
    await pass(55);
    void web.locks.runAsLeader('mailbox', lead);
    await old.stop();
    await pass(5);
    expect(await web.summarize()).toEqual(['ok', 'notice failed-leader']);
  });
});

describe('the operations on the page', () => {
  afterEach(closeReplicas);

  @Injectable()
  class Orders {
    @Locked((id?: number) => `order:${id}`, { waitMs: 2_000 })
    async pay(_id?: number, providerMs = 0): Promise<void> {
      await new Promise((resolve) => setTimeout(resolve, providerMs));
    }
  }

  it.each([4_000, 15_000])(
    'have one warning if a provider takes %i ms, and agree with all figures',
    async (providerMs) => {
      const shops = [await start([Orders]), await start([Orders])];
      let id = 0;
      await pass(40, () => {
        id += 1;
        for (const { module } of shops) void trackPromise(module.get(Orders).pay(id, providerMs));
        for (const shop of shops) serve(shop, `other:${id}:${shops.indexOf(shop)}`);
      });
      const { figures, findings, headline, operations } = await shops[0]!.look();
      expect(operations.map(({ operation, severity }) => [operation, severity])).toEqual([
        ['Orders.pay', 'warning'],
        ['(unnamed)', undefined],
      ]);
      const { ran, timedOut } = operations[0]!.totals;
      expect(timedOut).toBeGreaterThan(60);
      expect([figures.timedOut.value, figures.ran.value]).toEqual([timedOut, ran + operations[1]!.totals.ran]);
      expect(headline).toBe('1 problem: timeouts (`Orders.pay`).');
      expect(findings.length).toBeLessThanOrEqual(2);
      expect(findings[0]!.sentence).toContain(`${timedOut} of ${ran + timedOut} calls of \`Orders.pay\``);
      expect(findings[0]!.keys).toHaveLength(3);
      expect(JSON.stringify(findings)).not.toMatch(/limit|shared/);
    },
  );

  it('include a call whose key function returns an invalid key', async () => {
    const web = await start([Orders]);
    void trackPromise(web.module.get(Orders).pay());
    await pass(4);
    expect((await web.look()).findings).toMatchObject([{ kind: 'failed-calls', operation: 'Orders.pay' }]);
  });

  it('include the failure of a script that ends before its first report, and no script without one', async () => {
    const [web, failing, healthy] = [await start(), await start(), await start()];
    await failing.locks.run('a', () => failing.locks.run('a', hang)).catch(() => undefined);
    await healthy.locks.run('b', () => undefined);
    for (const script of [healthy, failing]) await script.stop();
    const { findings, processes } = await web.look();
    expect([findings, processes]).toMatchObject([[{ severity: 'warning' }], [{ state: 'stopped' }]]);
  });

  it('show their real age while the backend is down, as do keys and processes, and nothing can be freed', async () => {
    const [web, other] = [await start(), await start()];
    void trackPromise(other.locks.run('order:1', { leaseMs: 600_000 }, hang));
    await pass(8, () => void trackPromise(other.locks.run('order:1', { waitMs: 100 }, hang)));
    const live = await web.look();
    expect(live).toMatchObject({ findings: [{ isHanging: true }], keys: { rows: [{ holder: { canRelease: true } }] } });
    web.refuses = () => true;
    await pass(18);
    const { figures, findings, keys, operations, processes } = await web.look();
    for (const { staleMs } of [figures.ran, keys.rows[0]!, operations[0]!, processes[0]!])
      expect(Math.round(staleMs! / 1_000)).toBe(18);
    expect(processes).toMatchObject([{ state: 'working' }]);
    expect(processes[0]!.ageMs).toBeGreaterThanOrEqual(18_000);
    expect(keys.rows[0]!.holder).toMatchObject({
      canRelease: false,
      durationMs: live.keys.rows[0]!.holder!.durationMs,
    });
    expect(findings.filter(({ isHanging }) => isHanging)).toEqual([]);
  });
});

describe('a waiter on the page', () => {
  afterEach(closeReplicas);

  async function startWithHolder(options?: LockModuleOptions): Promise<readonly [web: Replica, other: Replica]> {
    const [web, other] = [await start(), await start([], options)];
    void trackPromise(web.locks.run('order:1', hang));
    await pass(1);
    return [web, other];
  }

  function wait({ locks }: Replica, operation: string, waitMs: number): void {
    void trackPromise(locks.acquire('order:1', { operation, waitMs }));
  }

  async function listWaiters(web: Replica): Promise<readonly CallerView[]> {
    return (await web.look('order:1')).queue?.claims.filter(({ isHolder }) => !isHolder) ?? [];
  }

  it('shows its own wait and operation, although it has taken over the claim of earlier callers', async () => {
    const [web, other] = await startWithHolder();
    wait(other, 'Orders.first', 5_000);
    await pass(12, () => wait(other, 'Orders.cancel', 5_000));
    // The reports have another age at each look.
    for (let look = 0; look < 6; look += 1) {
      await pass(2, () => wait(other, 'Orders.cancel', 5_000));
      const waiters = await listWaiters(web);
      expect(waiters[0]?.durationMs).toBeLessThanOrEqual(5_000);
      expect(waiters).toMatchObject([{ operation: 'Orders.cancel' }]);
    }
  });

  it('shows no wait once its process has gone silent', async () => {
    const [web, other] = await startWithHolder();
    wait(other, 'Orders.cancel', 600_000);
    await pass(4);
    other.refuses = (_request, name) => name.startsWith('report');
    await pass(8);
    expect(await listWaiters(web)).toMatchObject([{ operation: 'Orders.cancel', durationMs: undefined }]);
  });

  it('does not show the wait of a reported caller that has left with its claim', async () => {
    const [web, other] = await startWithHolder();
    wait(other, 'Orders.first', 5_500);
    await pass(6);
    wait(other, 'Orders.cancel', 600_000);
    expect(await listWaiters(web)).toMatchObject([{ operation: 'Orders.cancel', durationMs: undefined }]);
  });

  it('does not show the wait of an earlier claim of its process', async () => {
    const [web, other] = await startWithHolder({ maxLocalHandOffs: 0 });
    wait(other, 'Orders.first', 600_000);
    await pass(6);
    wait(other, 'Orders.cancel', 600_000);
    await pass(6);
    expect(await listWaiters(web)).toMatchObject([
      { operation: 'Orders.first', durationMs: 11_000 },
      { operation: 'Orders.cancel', durationMs: undefined },
    ]);
  });
});

describe('the jobs on the page', () => {
  afterEach(closeReplicas);

  function createOutbox(intervalMs: number): Provider {
    @Injectable()
    class Outbox {
      @Interval(intervalMs)
      @OnOneInstance()
      async send(): Promise<void> {}
    }
    return Outbox;
  }

  async function startJob(options: { cron: string; timeZone: string }, run = (): unknown => 0): Promise<Replica> {
    const worker = await start();
    await worker.module.get(JobScheduler).set('billing', options, run);
    await pass(1);
    return worker;
  }

  /** Skips the time between two ticks. The reporters keep running at its start and its end. */
  async function passHours(hours: number): Promise<void> {
    await pass(10);
    await advanceSeconds(hours * HOUR);
    await pass(10);
  }

  const DAILY = { cron: '0 6 * * *', timeZone: 'UTC' };

  it('cause only a few requests for each tick, although the key of a tick stays locked until the next', async () => {
    const run = jest.fn();
    const worker = await startJob({ cron: '*/20 * * * *', timeZone: 'UTC' }, run);
    await pass(90);
    worker.requests.length = 0;
    await pass(1_200);
    expect(run).toHaveBeenCalledTimes(2);
    expect(worker.requests.length).toBeLessThanOrEqual(20);
  });

  it('stay overdue for as long as no replica has them, although other jobs run', async () => {
    const web = await start([createOutbox(HOUR * 1_000)]);
    await (await startJob(DAILY)).stop();
    await passHours(72);
    expect(await web.summarize()).toContain('warning overdue-job');
  });

  it('include an interval that has stopped, but not one that a deploy has made longer', async () => {
    const web = await start();
    const old = await start([createOutbox(2_000)]);
    await pass(5);
    const next = await start([createOutbox(HOUR * 1_000)]);
    await pass(5);
    await old.stop();
    await pass(120);
    expect(await web.summarize()).toEqual(['ok']);
    await next.stop();
    await passHours(2);
    expect(await web.summarize()).toEqual(['warning', 'warning overdue-job']);
  });

  it('include no interval of a replica that has been rolled back', async () => {
    const web = await start([createOutbox(HOUR * 1_000)]);
    await pass(5);
    const canary = await start([createOutbox(2_000)]);
    await pass(5);
    await passHours(1);
    await canary.stop();
    await pass(120);
    expect(await web.summarize()).not.toContain('warning overdue-job');
  });

  it('include no warning for a job that always takes four minutes, and skips its ticks meanwhile', async () => {
    const worker = await start();
    const run = (): Promise<void> => new Promise((resolve) => setTimeout(resolve, 240_000));
    await worker.module.get(JobScheduler).set('billing', { cron: '*/10 * * * * *', withoutOverlapping: true }, run);
    await pass(470);
    expect(await worker.summarize()).toEqual(['ok', 'notice repeated-skips']);
  });

  it('include a run that hangs long before the next tick', async () => {
    const worker = await startJob(DAILY, hang);
    await pass(60);
    await passHours(1.1);
    expect(await worker.summarize()).toContain('warning long-run');
  });

  it('include a job that replicas in two time zones run twice a day, but not one that has the same ticks', async () => {
    const web = await startJob(DAILY);
    const hourly = { ...DAILY, cron: '0 * * * *' };
    const azores = await startJob({ ...DAILY, timeZone: 'Etc/GMT+1' });
    await web.module.get(JobScheduler).set('hourly', hourly, () => 0);
    await azores.module.get(JobScheduler).set('hourly', { ...hourly, timeZone: 'Etc/GMT+1' }, () => 0);
    for (const hours of [1.1, 22, 6]) {
      await passHours(hours);
      const findings = (await web.look()).findings.filter(({ job }) => job !== undefined);
      expect(findings).toMatchObject([{ job: 'billing', sentence: expect.stringMatching(/UTC.+Etc|Etc.+UTC/) }]);
    }
    await azores.stop();
    await passHours(48);
    expect((await web.look()).findings.filter(({ job }) => job !== undefined)).toEqual([]);
  });

  it('include a job whose old schedule outlasts a deploy', async () => {
    const old = await startJob({ ...DAILY, cron: '0 * * * *' });
    await startJob({ ...DAILY, cron: '5 * * * *' });
    const getKinds = async (): Promise<string[]> =>
      (await old.look()).findings.flatMap(({ job, kind }) => (job === undefined ? [] : kind));
    await passHours(0.5);
    expect(await getKinds()).toEqual([]);
    await passHours(1);
    expect(await getKinds()).toEqual(['schedule-conflict']);
  });

  it('name the clock, and no outage, if a replica was a day ahead', async () => {
    const now = Date.now();
    await (await startJob({ ...DAILY, cron: '0 * * * *' })).stop();
    jest.setSystemTime(now + 24 * HOUR * 1_000);
    const ahead = await startJob({ ...DAILY, cron: '0 * * * *' });
    await pass(120);
    await ahead.stop();
    jest.setSystemTime(now);
    expect(await (await start()).summarize()).toEqual(['warning', 'warning future-cursor']);
  });

  it('warn of a failed run for a day', async () => {
    const worker = await startJob({ ...DAILY, cron: '0 6 1 * *' }, () => Promise.reject(new Error('refused')));
    await pass(60);
    await passHours(23);
    expect(await worker.summarize()).toContain('warning failed-run');
    await passHours(1);
    expect(await worker.summarize()).toContain('notice failed-run');
  });
});

describe('the log', () => {
  afterEach(closeReplicas);

  it('names a backend that refuses writes, although nobody looks', async () => {
    const web = await start();
    web.refuses = (request) => request === 'write';
    await pass(3, () => serve(web));
    expect(web.log.warnings).toEqual([expect.stringMatching(/Redis .+READONLY/)]);
  });

  it('names a lost lock even if another replica has just scanned', async () => {
    const web = await start();
    const lock = await web.locks.acquire('a', { leaseMs: 1_000 });
    await memory.records.write('dashboard/scan', { value: '', ttlMs: 5_000 }, undefined);
    web.refuses = (_, name) => name === lock.key;
    await pass(12);
    expect(web.log.warnings).toContainEqual(expect.stringContaining('lost the lock'));
  });
});

it('the requests of replicas whose calls are refused grow linearly while nobody looks', async () => {
  const countRequests = async (count: number): Promise<number> => {
    const group = await Promise.all(Array.from({ length: count }, () => start()));
    const lock = await group[0]!.locks.acquire('order:1');
    await pass(30, () => group.map((replica) => serve(replica)));
    await lock.release();
    await Promise.all(group.map((replica) => replica.stop()));
    memory = new MemoryBackend({ expires: true });
    return group.flatMap(({ requests }) => requests).filter((name) => name !== 'order:1').length / count;
  };
  const [few, many] = [await countRequests(4), await countRequests(24)];
  expect(many).toBeLessThan(1.2 * few);
});
