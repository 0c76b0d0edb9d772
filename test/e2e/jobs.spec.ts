import { beforeEach, describe, expect, it, jest } from '@jest/globals';
import {
  type DynamicModule,
  Inject,
  Injectable,
  Module,
  type ModuleMetadata,
  type Provider,
  type Type,
} from '@nestjs/common';
import { Cron, Interval, ScheduleModule, SchedulerRegistry, Timeout } from '@nestjs/schedule';
import { CronTime } from 'cron';
import { type BackendClaim, type ClaimRequest } from 'nestjs-locked/backend';
import { currentTick, LeaderElection, LockModule, LockService, OnOneInstance, WithoutOverlapping } from 'nestjs-locked';
import { MemoryBackend } from 'nestjs-locked/memory';
import { attachLockService, NoopLockService } from 'nestjs-locked/testing';
import { LogCollector, CriticalSection, getStartupProblems, startApp } from '../support/applications/apps.js';
import { cacheCronDates } from '../support/time/cron-cache.js';

const DAY_MS = 86_400_000;

/** What the jobs of a test have done. */
let runs: string[] = [];
beforeEach(() => {
  runs = [];
  jest.useFakeTimers({ now: new Date('2026-12-24T06:00:00Z') });
});
cacheCronDates();

const pass = (ms: number): Promise<void> => jest.advanceTimersByTimeAsync(ms);
const key = (): string => LockService.current()?.key.replace('nestjs-locked:tick:', '') ?? 'no tick';

/** Starts replicas of an application with these jobs, on one backend. */
async function startReplicas(
  count: number,
  jobs: readonly Provider[],
  log = new LogCollector(),
  { backend = new MemoryBackend(), more = (): NonNullable<ModuleMetadata['imports']> => [] } = {},
): Promise<void> {
  for (let n = 0; n < count; n += 1) {
    const imports = [ScheduleModule.forRoot(), LockModule.forRoot({ backend }), ...more()];
    await startApp({ imports, providers: [...jobs] }, log);
  }
}

/** Calls `beforeAttempt` before each attempt to lock a key. */
class WatchedBackend extends MemoryBackend {
  constructor(private readonly beforeAttempt: () => void) {
    super();
  }

  override claim(request: ClaimRequest): BackendClaim {
    const claim = super.claim(request);
    const attempt: BackendClaim['attempt'] = async (options) => {
      this.beforeAttempt();
      return claim.attempt(options);
    };
    return { ...claim, attempt };
  }
}

type AnyDecorator = (target: object, name: string, descriptor: PropertyDescriptor) => void;

/** Makes the class a provider, with decorators on one of its methods, the lowest first. */
function decorate(target: Type, name: string, decorators: readonly AnyDecorator[]): void {
  const descriptor = Object.getOwnPropertyDescriptor(target.prototype, name)!;
  for (const each of decorators) each(target.prototype as object, name, descriptor);
  Object.defineProperty(target.prototype, name, descriptor);
  Injectable()(target);
}

describe('@OnOneInstance', () => {
  it('runs each tick of a job on one replica', async () => {
    @Injectable()
    class Jobs {
      @OnOneInstance()
      @Cron('* * * * * *')
      async above(): Promise<void> {
        runs.push(key());
      }

      @Cron('* * * * * *')
      @OnOneInstance()
      async below(): Promise<void> {
        runs.push(key());
      }

      @Cron('* * * * * *', { timeZone: 'Asia/Kolkata' })
      @OnOneInstance({ key: (self: Jobs) => `${self.constructor.name} elsewhere` })
      async elsewhere(): Promise<void> {
        runs.push(key());
      }
    }
    // Only its name is that of a method of `@nestjs/schedule`.
    @Injectable()
    class JobAdmin {
      getCronJobs(): string[] {
        return [];
      }
    }
    // A job that a class inherits is its own.
    @Injectable()
    class Letters extends Jobs {}
    // Jobs with one key in different replicas are one, so that a method can be renamed.
    @Injectable()
    class Old {
      @Cron('* * * * * *')
      @OnOneInstance({ key: 'report' })
      async report(): Promise<void> {
        runs.push(key());
      }
    }
    @Injectable()
    class Renamed {
      @Cron('* * * * * *')
      @OnOneInstance({ key: 'report' })
      async monthly(): Promise<void> {
        runs.push(key());
      }
    }
    const backend = new MemoryBackend();
    await startReplicas(2, [JobAdmin, Jobs, Letters, Old], new LogCollector(), { backend });
    await startReplicas(1, [JobAdmin, Jobs, Letters, Renamed], new LogCollector(), { backend });
    const methods = ['.above', '.below', ' elsewhere'];
    const jobs = [...methods.flatMap((method) => [`Jobs${method}`, `Letters${method}`]), 'report'];
    await pass(2_500);
    const ticks = jobs.flatMap((job) => [`${job}@2026-12-24T06:00:01Z`, `${job}@2026-12-24T06:00:02Z`]);
    expect(runs.toSorted()).toEqual(ticks.toSorted());
  });

  it('runs each tick of an interval once, and a timeout in one of the replicas that start together', async () => {
    @Injectable()
    class Jobs {
      @Interval(300)
      @OnOneInstance()
      async often(): Promise<void> {
        runs.push(key());
      }

      @Timeout(100)
      @OnOneInstance()
      async once(): Promise<void> {
        runs.push(key());
      }
    }
    const backend = new MemoryBackend();
    // The timers of the replicas ring at different times within the interval.
    for (let replicas = 0; replicas < 3; replicas += 1) {
      await startReplicas(1, [Jobs], new LogCollector(), { backend });
      await pass(40);
    }
    await pass(1_880);
    const often = runs.filter((run) => run.startsWith('Jobs.often@'));
    expect(runs.filter((run) => run === 'Jobs.once@start')).toHaveLength(1);
    expect([often.length, new Set(often).size]).toEqual([6, 6]);
  });

  it('lets a job that outlasts its period overlap with itself, and goes on after an error', async () => {
    const room = new CriticalSection();
    @Injectable()
    class Jobs {
      @Interval(100)
      @OnOneInstance()
      async long(): Promise<void> {
        await room.run();
      }

      @Interval(100)
      @OnOneInstance()
      async fails(): Promise<void> {
        runs.push('failed');
        throw new Error('out of paper');
      }
    }
    const log = new LogCollector();
    await startReplicas(2, [Jobs], log);
    await pass(350);
    const { activeCount: inside } = room;
    room.open();
    expect([inside, runs.length]).toEqual([3, 3]);
    expect(log.errors).toEqual(
      Array(3).fill(expect.stringMatching(/^`Jobs.fails` of \S+ failed .* Error: out of paper$/)),
    );
  });

  it('logs the causes of the error of a failed run, also if they form a cycle', async () => {
    const inner = Object.assign(new Error('no route'), { code: 'ENETDOWN' });
    const outer = new TypeError('fetch failed', { cause: inner });
    inner.cause = outer;
    const errors = [outer, new Error('refused', { cause: 503 })];
    @Injectable()
    class Jobs {
      @Interval(100)
      @OnOneInstance()
      async fails(): Promise<void> {
        throw errors.shift();
      }
    }
    const log = new LogCollector();
    await startReplicas(1, [Jobs], log);
    await pass(250);
    expect(log.errors).toEqual([
      expect.stringMatching(/ TypeError: fetch failed; caused by Error \[ENETDOWN\]: no route$/),
      expect.stringMatching(/ Error: refused; caused by 503$/),
    ]);
  });

  it('runs the decorators above and below it only where the tick runs, and leaves them the options of @Cron', async () => {
    const monitor =
      (label: string): AnyDecorator =>
      (target, name, descriptor) => {
        const method = descriptor.value as () => unknown;
        descriptor.value = async function (this: object) {
          const { cronTime } = Reflect.getMetadata('SCHEDULE_CRON_OPTIONS', Reflect.get(this, name));
          await new Promise((resolve) => setTimeout(resolve, 40_000));
          runs.push(`${label} ${cronTime} ${Reflect.hasMetadata('SCHEDULER_TYPE', Reflect.get(target, name))}`);
          return method.call(this);
        };
      };
    class Jobs {
      async report(): Promise<void> {
        runs.push(key());
      }
    }
    decorate(Jobs, 'report', [monitor('below'), OnOneInstance(), monitor('above'), Cron('5 0 * * * *')]);
    await startReplicas(3, [Jobs]);
    await pass(100_000);
    expect(runs).toEqual(['above 5 0 * * * * true', 'below 5 0 * * * * true', 'Jobs.report@2026-12-24T06:00:05Z']);
  });

  it('protects an override that adds the schedule, and uses the topmost of two schedules', async () => {
    class Base {
      @OnOneInstance()
      async report(): Promise<void> {}
    }
    @Injectable()
    class Jobs extends Base {
      @Timeout(100)
      @Interval(100)
      override async report(): Promise<void> {
        runs.push(key());
      }
    }
    const log = new LogCollector();
    await startReplicas(2, [Jobs], log);
    await pass(1_000);
    expect([runs, log.warnings]).toEqual([['Jobs.report@start'], []]);
  });

  it('runs a method that a test calls without a schedule', async () => {
    class Jobs {
      @OnOneInstance()
      async report(): Promise<void> {
        runs.push('ran');
      }
    }
    await attachLockService(new Jobs(), new NoopLockService()).report();
    expect(runs).toHaveLength(1);
  });

  it('runs every direct call, also right after a tick and from another job', async () => {
    let calls = 0;
    @Injectable()
    class Jobs {
      @Cron('* * * * * *')
      @OnOneInstance()
      async report(): Promise<string> {
        runs.push('report');
        return 'ran';
      }

      @Cron('0 0 1 1 *')
      @OnOneInstance()
      async yearly(): Promise<void> {
        runs.push('yearly');
      }

      @Cron('*/1 * * * * *')
      async other(): Promise<void> {
        calls += 1;
        await this.yearly();
      }
    }
    const app = await startApp({ imports: [ScheduleModule.forRoot(), LockModule.forRoot()], providers: [Jobs] });
    await startReplicas(2, [Jobs]);
    await pass(1_000);
    expect([runs.includes('report'), calls]).toEqual([true, 3]);
    const direct = await Promise.all(Array.from({ length: 5 }, () => app.get(Jobs).report()));
    expect(direct).toEqual(Array(5).fill('ran'));
    expect(runs.filter((run) => run === 'yearly')).toHaveLength(calls);
  });

  it.each([
    { when: 'right after its tick', expression: '1 0 6 * * *', tickCount: 1 },
    { when: 'before its first tick', expression: '0 3 * * *', tickCount: 0 },
    { when: 'months before its first tick', expression: '0 3 1 6 *', tickCount: 0 },
    { when: 'beside a job with the same expression', expression: '1 0 6 * * *', tickCount: 1, isNamed: false },
    { when: 'with waitForCompletion', expression: '1 0 6 * * *', tickCount: 1, waitForCompletion: true },
  ])('runs each fireOnTick(), and reports no tick for it: $when', async (row) => {
    const { expression, tickCount, isNamed = true, waitForCompletion = false } = row;
    @Injectable()
    class Jobs {
      @Cron(expression, { timeZone: 'UTC', waitForCompletion, ...(isNamed && { name: 'report' }) })
      @OnOneInstance()
      async report(): Promise<void> {
        runs.push(currentTick() === undefined ? 'no tick' : 'tick');
      }

      @Cron(expression, { timeZone: 'UTC' })
      other(): void {}
    }
    const app = await startApp({ imports: [ScheduleModule.forRoot(), LockModule.forRoot()], providers: [Jobs] });
    const outcomes: string[] = [];
    app.get(LockService).subscribe((event) => event.type === 'tick' && outcomes.push(event.outcome));
    await pass(1_500);
    const job = [...app.get(SchedulerRegistry).getCronJobs().values()].at(-1);
    for (let presses = 0; presses < 3; presses += 1) await Promise.all([job!.fireOnTick(), pass(100)]);
    expect(runs).toEqual([...Array(tickCount).fill('tick'), 'no tick', 'no tick', 'no tick']);
    expect(outcomes).toEqual(Array(tickCount).fill('completed'));
  });

  describe('at six in the morning', () => {
    @Injectable()
    class Jobs {
      @Cron('0 6 * * *', { timeZone: 'UTC' })
      @OnOneInstance()
      async report(): Promise<void> {
        runs.push(key());
      }
    }
    const tick = 'Jobs.report@2026-12-24T06:00:00Z';

    it('runs the tick once, although replicas start at this moment', async () => {
      jest.setSystemTime(new Date('2026-12-24T06:00:00.1Z'));
      // Then `cron` calls the job at once, before it is registered.
      const timeouts = [-100, DAY_MS, -100, DAY_MS];
      const getTimeout = jest.spyOn(CronTime.prototype, 'getTimeout').mockImplementation(() => timeouts.shift()!);
      const warn = jest.spyOn(console, 'warn').mockReturnValue();
      await startReplicas(2, [Jobs]);
      await pass(2_000);
      for (const spy of [getTimeout, warn]) spy.mockRestore();
      expect([runs, timeouts]).toEqual([[tick], []]);
    });
  });

  it.each([
    ['@Cron', () => Cron('* * * * *')],
    ['@Interval', () => Interval(60_000)],
    ['@Timeout', () => Timeout(60_000)],
  ])('runs a tick of %s that it has won, although the replica was paused before its lock', async (_name, schedule) => {
    class Jobs {
      async report(): Promise<void> {
        runs.push(key());
      }
    }
    decorate(Jobs, 'report', [OnOneInstance(), schedule()]);
    const log = new LogCollector();
    // The record still shows that the tick belongs to this replica.
    const backend = new WatchedBackend(() => jest.setSystemTime(Date.now() + 900_000));
    await startReplicas(1, [Jobs], log, { backend });
    await pass(60_000);
    expect([runs.length, log.errors]).toEqual([1, []]);
  });

  it('does not run a @Timeout if the replica was paused before its timer rang, but runs every call of the application', async () => {
    class Jobs {
      async report(): Promise<void> {
        runs.push(key());
      }
    }
    decorate(Jobs, 'report', [OnOneInstance(), Timeout(2_000)]);
    const log = new LogCollector();
    const replica = await startApp(
      { imports: [ScheduleModule.forRoot(), LockModule.forRoot()], providers: [Jobs] },
      log,
    );
    jest.setSystemTime(Date.now() + 68_000);
    await pass(2_000);
    expect([runs, log.errors]).toEqual([[], [expect.stringContaining('`Jobs.report` of the start ran on no')]]);
    await Promise.all([replica.get(Jobs).report(), replica.get(Jobs).report()]);
    expect(runs).toEqual(['no tick', 'no tick']);
  });

  describe('if a job is registered twice', () => {
    abstract class Import {
      @Cron('0 * * * * *')
      @OnOneInstance()
      async eachMinute(): Promise<void> {
        runs.push(key().split('@')[0]!);
      }

      @Interval(60_000)
      @OnOneInstance()
      async often(): Promise<void> {
        runs.push(key().split('@')[0]!);
      }

      @Timeout(1_000)
      @OnOneInstance()
      async once(): Promise<void> {
        runs.push(key().split('@')[0]!);
      }
    }
    @Injectable()
    class Orders extends Import {}
    @Injectable()
    class Users extends Import {}
    const inAnotherModule = (metadata: () => ModuleMetadata) => (): [Type] => {
      @Module(metadata())
      class Feature {}
      return [Feature];
    };

    it.each([
      {
        how: 'because two modules import ScheduleModule.forRoot()',
        more: inAnotherModule(() => ({ imports: [ScheduleModule.forRoot()] })),
      },
      { how: 'because its class has an alias', aliases: [Orders, Users] },
    ])('runs each tick once for each class: $how', async ({ more, aliases = [] }) => {
      jest.setSystemTime(new Date('2026-12-24T05:59:10Z'));
      const log = new LogCollector();
      const providers = aliases.map((useExisting) => ({ provide: `the ${useExisting.name}`, useExisting }));
      await startReplicas(2, [Orders, Users, ...providers], log, more && { more });
      await pass(190_000);
      const expected = ['Orders', 'Users'].flatMap((name) => [
        ...Array<string>(3).fill(`${name}.eachMinute`),
        ...Array<string>(3).fill(`${name}.often`),
        `${name}.once`,
      ]);
      expect([runs.toSorted(), log.warnings]).toEqual([expected, []]);
    });
  });

  it('leaves a tick to other replicas while the application shuts down, and runs it if none does', async () => {
    const replica = async (backend: MemoryBackend, label: string, keys: readonly string[]): Promise<LockService> => {
      const providers = keys.map((jobKey) => {
        @Injectable()
        class Jobs {
          @Timeout(100)
          @OnOneInstance({ key: jobKey })
          async run(): Promise<void> {
            runs.push(`${key()} on the replica that ${label}`);
          }
        }
        return Jobs;
      });
      const imports = [ScheduleModule.forRoot(), LockModule.forRoot({ backend })];
      return (await startApp({ imports, providers }, log)).get(LockService);
    };
    const [backend, log] = [new MemoryBackend(), new LogCollector()];
    await (await replica(backend, 'has closed', ['alone'])).close();
    void (await replica(backend, 'leaves', ['shared', 'alone'])).drain();
    await replica(backend, 'stays', ['shared']);
    // The replicas that shut down wait for a second.
    await pass(2_000);
    expect([runs, log.errors]).toEqual([
      ['shared@start on the replica that stays', 'alone@start on the replica that leaves'],
      [],
    ]);
  });

  it('runs a tick that it has won, although the application begins to shut down', async () => {
    let closing: Promise<void> | undefined;
    @Injectable()
    class Jobs {
      @Interval(1_000)
      @OnOneInstance()
      @WithoutOverlapping()
      async report(): Promise<void> {
        runs.push('ran');
      }
    }
    class SlowBackend extends MemoryBackend {
      override claim(request: ClaimRequest): BackendClaim {
        const claim = super.claim(request);
        const attempt: BackendClaim['attempt'] = async (options) => {
          const status = await claim.attempt(options);
          closing ??= app.get(LockService).drain();
          await new Promise((resolve) => setTimeout(resolve, 50));
          return status;
        };
        return { ...claim, attempt };
      }
    }
    const imports = [ScheduleModule.forRoot(), LockModule.forRoot({ backend: new SlowBackend() })];
    const log = new LogCollector();
    const app = await startApp({ imports, providers: [Jobs] }, log);
    await pass(1_500);
    await closing;
    expect([runs, log.errors]).toEqual([['ran'], []]);
  });

  it('locks a job with @WithoutOverlapping for the leaseMs of LockModule', async () => {
    let remainingMs = 0;
    @Injectable()
    class Jobs {
      @Interval(1_000)
      @OnOneInstance()
      @WithoutOverlapping()
      async report(): Promise<void> {
        remainingMs = LockService.current()!.remainingMs;
      }
    }
    const backend = new MemoryBackend({ expires: true });
    await startApp({
      imports: [ScheduleModule.forRoot(), LockModule.forRoot({ backend, leaseMs: 600_000 })],
      providers: [Jobs],
    });
    await pass(1_500);
    expect(remainingMs / 600_000).toBeCloseTo(1, 1);
  });

  it('fails the start if two classes have a job with one name', async () => {
    const jobs = (): Type => {
      @Injectable()
      class Tasks {
        @Interval(50)
        @OnOneInstance()
        async handleCron(): Promise<void> {}
      }
      return Tasks;
    };
    const imports = [ScheduleModule.forRoot(), LockModule.forRoot()];
    await expect(startApp({ imports, providers: [jobs(), jobs()] })).rejects.toThrow(
      'Two classes have a job with the key Tasks.handleCron. Set another key in one of them.',
    );
  });
});

describe('a class that is provided for several targets', () => {
  const TARGETS = ['eu', 'us', 'asia'];
  class Target {
    @Inject('TARGET') readonly target!: string;
  }
  type Key = string | ((self: Target) => string);

  const createJob = (decorator: AnyDecorator): Type => {
    class Sync extends Target {
      async push(): Promise<void> {
        runs.push(this.target);
        await new Promise((resolve) => setTimeout(resolve, 100));
      }
    }
    decorate(Sync, 'push', [decorator, Cron('* * * * * *')]);
    return Sync;
  };
  const createLeader = (leaderKey: Key = 'sync'): Type => {
    @Injectable()
    @LeaderElection(leaderKey)
    class Sync extends Target {
      onLeadershipAcquired(): void {
        runs.push(this.target);
      }
    }
    return Sync;
  };
  const forTargets = (type: Type): DynamicModule[] => {
    @Module({})
    class SyncModule {}
    return TARGETS.map((useValue) => ({ module: SyncModule, providers: [type, { provide: 'TARGET', useValue }] }));
  };
  const getProblems = (type: Type): Promise<string[]> =>
    getStartupProblems({ imports: [ScheduleModule.forRoot(), LockModule.forRoot(), ...forTargets(type)] });

  describe.each<[string, (key?: Key) => Type]>([
    ['@OnOneInstance', (key) => createJob(OnOneInstance({ key }))],
    ['@WithoutOverlapping', (key) => createJob(WithoutOverlapping({ key }))],
    ['@LeaderElection', createLeader],
  ])('with %s', (_name, createClass) => {
    it('runs once for each target if the key depends on the instance', async () => {
      const type = createClass((self) => `sync:${self.target}`);
      await startReplicas(2, [], new LogCollector(), { more: () => forTargets(type) });
      await pass(1_500);
      expect(runs.toSorted()).toEqual(TARGETS.toSorted());
    });

    it.each<[string, Key | undefined]>([
      ['by default', undefined],
      ['as a string', 'sync'],
      ['from a function', () => 'sync'],
    ])('fails the start if the instances have the same key %s', async (_how, sharedKey) => {
      expect(await getProblems(createClass(sharedKey))).toEqual([
        expect.stringMatching(/^Several instances of Sync have the key .*\(self: Sync\) => /),
      ]);
    });

    it.each<[string, Key]>([
      ['was made of a value that is undefined', () => `sync:${undefined}`],
      ['must be a string', () => 7 as never],
      ['the key function has failed (SyntaxError', () => JSON.parse('{') as string],
    ])('fails the start if the key function is wrong: %s', async (message, getKey) => {
      expect(await getProblems(createClass(getKey))).toEqual([expect.stringContaining(message)]);
    });
  });
});

describe('two methods with one key', () => {
  const createApplication = (decorator: () => AnyDecorator): ModuleMetadata => {
    class Jobs {
      async send(): Promise<void> {}
      async clean(): Promise<void> {}
    }
    for (const name of ['send', 'clean']) decorate(Jobs, name, [decorator(), Interval(DAY_MS)]);
    return { imports: [ScheduleModule.forRoot(), LockModule.forRoot()], providers: [Jobs] };
  };

  it('fail the start with @OnOneInstance, because they would split the ticks', async () => {
    expect(await getStartupProblems(createApplication(() => OnOneInstance({ key: 'mail' })))).toEqual([
      expect.stringContaining('Jobs.send and Jobs.clean have the key "mail"'),
    ]);
  });

  it('may exclude each other with @WithoutOverlapping', async () => {
    await expect(startApp(createApplication(() => WithoutOverlapping({ key: 'mail' })))).resolves.toBeDefined();
  });
});

describe('@WithoutOverlapping', () => {
  it('leaves the key of the job in all of its tick events, even if it has another key itself', async () => {
    const room = new CriticalSection();
    class Jobs {
      async long(): Promise<void> {
        await room.run();
      }
    }
    decorate(Jobs, 'long', [WithoutOverlapping({ key: 'mail' }), OnOneInstance({ key: 'report' }), Interval(50)]);
    const app = await startApp({ imports: [ScheduleModule.forRoot(), LockModule.forRoot()], providers: [Jobs] });
    const ticks = new Set<string>();
    app.get(LockService).subscribe((event) => event.type === 'tick' && ticks.add(`${event.key} ${event.outcome}`));
    await pass(225);
    room.open();
    await pass(50);
    expect([...ticks]).toEqual(['report skipped', 'report completed']);
  });

  it.each([
    ['alone', () => []],
    ['with @OnOneInstance', () => [OnOneInstance()]],
  ])('skips ticks while an earlier run goes on in any replica: %s', async (_name, others) => {
    const room = new CriticalSection();
    class Jobs {
      async long(): Promise<void> {
        await room.run();
      }
    }
    decorate(Jobs, 'long', [WithoutOverlapping(), ...others(), Interval(50)]);
    await startReplicas(2, [Jobs]);
    await pass(225);
    const { entryCount: visits } = room;
    room.open();
    expect(visits).toBe(1);
    await pass(50);
    expect([room.entryCount > 1, room.maxConcurrent]).toEqual([true, 1]);
  });
});
