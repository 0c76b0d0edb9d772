import { beforeEach, describe, expect, it, jest } from '@jest/globals';
import { Inject, Injectable, Module, type ModuleMetadata, type Provider, Scope, type Type } from '@nestjs/common';
import { LazyModuleLoader, ModuleRef, REQUEST } from '@nestjs/core';
import { Cron, Interval, ScheduleModule, Timeout } from '@nestjs/schedule';
import { CronJob } from 'cron';
import {
  currentTick,
  LeaderElection,
  Locked,
  LockModule,
  LockService,
  OnOneInstance,
  WithoutOverlapping,
} from 'nestjs-locked';
import { createApp, getStartupProblems, LogCollector, startApp } from '../support/applications/apps.js';

let steps: string[];
let log: LogCollector;
beforeEach(() => {
  steps = [];
  log = new LogCollector();
  jest.useFakeTimers({ now: new Date('2026-12-24T06:07:00Z') });
});

const pass = (ms: number): Promise<void> => jest.advanceTimersByTimeAsync(ms);
const getWarnings = (): string[] => log.warnings.filter((warning) => warning.startsWith('[LockModule] '));

function withLocks(providers: Provider[]): ModuleMetadata {
  return { imports: [LockModule.forRoot(), ScheduleModule.forRoot()], providers };
}

function createModule(metadata: ModuleMetadata): Type {
  @Module(metadata)
  class FeatureModule {}
  return FeatureModule;
}

function createLeader(): Type<object> {
  @Injectable()
  @LeaderElection('invoices')
  class Sender {
    onLeadershipAcquired(): void {
      steps.push('runs');
    }
  }
  return Sender;
}

function createJob(): Type<object> {
  @Injectable()
  class Sender {
    @Interval(1_000)
    @OnOneInstance()
    async send(): Promise<void> {
      steps.push('runs');
    }
  }
  return Sender;
}

describe.each([
  ['a leader', createLeader, 'Sender never becomes the leader'],
  ['a job', createJob, 'Sender.send never runs'],
])('%s', (_kind, createClass, effect) => {
  async function expectOneWarning(reason: string): Promise<void> {
    await pass(1_500);
    expect(getWarnings()).toEqual([expect.stringContaining(`${effect}, because ${reason}`)]);
    expect(steps).toEqual([]);
  }

  it('runs in a subclass with a bootstrap hook of its own, after that hook', async () => {
    @Injectable()
    class Special extends createClass() {
      async onApplicationBootstrap(): Promise<void> {
        await pass(10);
        steps.push('bootstrap');
      }
    }
    await startApp(withLocks([Special]), log);
    await pass(1_500);
    expect([steps, log.warnings, log.errors]).toEqual([['bootstrap', 'runs'], [], []]);
  });

  it('gets no lifecycle hook from its decorator', () => {
    expect('onApplicationBootstrap' in createClass().prototype).toBe(false);
  });

  it('causes a warning if an indirect dependency is request-scoped', async () => {
    @Injectable()
    class AuditLog {
      constructor(@Inject(REQUEST) readonly request: unknown) {}
    }
    @Injectable()
    class Invoices {
      constructor(@Inject(AuditLog) readonly auditLog: AuditLog) {}
    }
    const type = createClass();
    Inject(Invoices)(type, undefined, 0);
    const app = await startApp(withLocks([AuditLog, Invoices, type]), log);
    await app.resolve(type);
    await expectOneWarning('its class is request-scoped, depends on a request-scoped provider');
  });

  it('causes a warning in a lazy module', async () => {
    const app = await startApp(withLocks([]), log);
    await app.get(LazyModuleLoader).load(() => createModule({ providers: [createClass()] }));
    await expectOneWarning('its class belongs to a lazy module');
  });

  it('causes a warning in a lazy module that an onModuleInit hook loads', async () => {
    @Injectable()
    class Loader {
      constructor(@Inject(LazyModuleLoader) private readonly loader: LazyModuleLoader) {}

      async onModuleInit(): Promise<void> {
        await this.loader.load(() => createModule({ providers: [createClass()] }));
      }
    }
    await startApp(withLocks([Loader]), log);
    await expectOneWarning('its class belongs to a lazy module');
  });

  it('causes a warning if only its lazy module imports LockModule', async () => {
    const app = await startApp({ imports: [ScheduleModule.forRoot()] }, log);
    const lazy = createModule({ imports: [LockModule.forRoot()], providers: [createClass()] });
    await app.get(LazyModuleLoader).load(() => lazy);
    await expectOneWarning('the application starts without LockModule');
  });

  it('causes a warning if a hook creates it with ModuleRef', async () => {
    @Injectable()
    class Creator {
      constructor(@Inject(ModuleRef) private readonly moduleRef: ModuleRef) {}

      async onModuleInit(): Promise<void> {
        await this.moduleRef.create(createClass());
      }
    }
    await startApp(withLocks([Creator]), log);
    await expectOneWarning('its class belongs to a lazy module, or was created with ModuleRef');
  });

  it('causes a warning without LockModule', async () => {
    await startApp({ imports: [ScheduleModule.forRoot()], providers: [createClass()] }, log);
    await expectOneWarning('the application starts without LockModule');
  });
});

describe('a leader', () => {
  /** Starts the application, and returns how often it has joined an election. */
  async function countElections(providers: Provider[]): Promise<number> {
    const runAsLeader = jest.spyOn(LockService.prototype, 'runAsLeader');
    try {
      await startApp(withLocks(providers), log);
      return runAsLeader.mock.calls.length;
    } finally {
      runAsLeader.mockRestore();
    }
  }

  it('competes once if it has several tokens', async () => {
    const type = createLeader();
    const alias = { provide: 'ALIAS', useExisting: type };
    const handedOn = { provide: 'HANDED_ON', inject: [type], useFactory: (leader: object) => leader };
    expect(await countElections([type, alias, handedOn])).toBe(1);
  });

  it('competes once, and causes no warning, if a subclass repeats the decorator or overrides the hook', async () => {
    @LeaderElection('invoices')
    class Repeating extends createLeader() {
      onLeadershipAcquired(): void {}
    }
    @Injectable()
    class Overriding extends Repeating {
      override onLeadershipAcquired(): void {}
    }
    expect([await countElections([Overriding]), log.warnings]).toEqual([1, []]);
  });

  it('competes if it is transient and a singleton injects it, and causes a warning if none does', async () => {
    const type = createLeader();
    Injectable({ scope: Scope.TRANSIENT })(type);
    @Injectable()
    class Consumer {
      constructor(@Inject(type) readonly leader: object) {}
    }
    expect([await countElections([type, Consumer]), log.warnings]).toEqual([1, []]);
    expect([await countElections([type]), log.warnings]).toEqual([0, [expect.stringContaining('is transient')]]);
  });

  it('fails the start if no LockModule has the name of its service', async () => {
    @Injectable()
    @LeaderElection('invoices', { service: 'nowhere' })
    class Sender {
      readonly onLeadershipAcquired = (): void => undefined;
    }
    expect(await getStartupProblems(withLocks([Sender]))).toEqual([
      expect.stringMatching(/^Sender in \w+ needs the lock service 'nowhere'/),
    ]);
  });
});

describe('a bootstrap hook that does not return', () => {
  /** Starts an application, and returns it as soon as the hook has been called. */
  async function startUntilHook(providers: Provider[]) {
    let onCalled: () => void;
    const called = new Promise<void>((resolve) => (onCalled = resolve));
    const onApplicationBootstrap = () => new Promise(() => onCalled());
    const app = await createApp(
      withLocks([...providers, { provide: 'hook', useValue: { onApplicationBootstrap } }]),
      log,
    );
    await Promise.race([app.init(), called]);
    return app;
  }

  it('causes one warning after 30 s that names the leader', async () => {
    const app = await startUntilHook([createLeader()]);
    await pass(29_000);
    const earlyWarnings = getWarnings();
    await pass(60_000);
    await app.close();
    expect([earlyWarnings, steps]).toEqual([[], []]);
    expect(getWarnings()).toEqual([
      expect.stringMatching(/election of Sender has not started.*onApplicationBootstrap/),
    ]);
  });

  it('causes no warning without a leader', async () => {
    const app = await startUntilHook([createJob()]);
    await pass(31_000);
    await app.close();
    expect(getWarnings()).toEqual([]);
  });

  it('leaves no timer behind after the shutdown', async () => {
    await (await startUntilHook([createLeader()])).close();
    await pass(31_000);
    expect([getWarnings(), jest.getTimerCount()]).toEqual([[], 0]);
  });

  it('is not reported if all hooks have returned', async () => {
    await startApp(withLocks([createLeader()]), log);
    await pass(31_000);
    expect([steps, getWarnings()]).toEqual([['runs'], []]);
  });
});

describe('a job', () => {
  it('causes no warning in a request-scoped class if it has no schedule', async () => {
    @Injectable({ scope: Scope.REQUEST })
    class Importer {
      @WithoutOverlapping()
      async run(): Promise<void> {}
    }
    await startApp(withLocks([Importer]), log);
    expect(log.warnings).toEqual([]);
  });

  it('starts with the options of the subclass if an override repeats the decorator', async () => {
    class Base {
      @Cron('0 6 * * *')
      @OnOneInstance({ catchUpMs: 60_000 })
      async send(): Promise<void> {}
    }
    @Injectable()
    class Frequent extends Base {
      @Interval(1_000)
      @OnOneInstance()
      override async send(): Promise<void> {
        steps.push('runs');
      }
    }
    await startApp(withLocks([Frequent]), log);
    await pass(1_500);
    expect([steps, log.warnings]).toEqual([['runs'], []]);
  });

  it('runs a later call without a tick if its @Timeout has fired during a bootstrap hook', async () => {
    const delays: (number | undefined)[] = [];
    @Injectable()
    class WarmUp {
      async onApplicationBootstrap(): Promise<void> {
        await pass(100);
      }

      @Timeout(10)
      @OnOneInstance()
      async run(): Promise<void> {
        delays.push(currentTick() && Date.now() - Number(currentTick()));
      }
    }
    const app = await startApp(withLocks([WarmUp]), log);
    await pass(120_000);
    await app.get(WarmUp).run();
    expect(delays).toStrictEqual([0, undefined]);
  });
});

describe('a locked method that a mixin has copied', () => {
  it('fails the start, because Nest injects no lock service into its new class', async () => {
    class Shipping {
      @Locked('order')
      async ship(): Promise<void> {}
    }
    @Injectable()
    class Orders {}
    Object.assign(Orders.prototype, { ship: Shipping.prototype.ship });
    expect(await getStartupProblems(withLocks([Orders]))).toEqual([
      expect.stringMatching(/^Shipping\.ship in \w+ needs the lock service 'default'/),
    ]);
  });
});

describe('a job that cannot be protected', () => {
  function createReports(onModuleInit = (_instance: object): unknown => undefined): Type {
    @Injectable()
    class Reports {
      onModuleInit(): void {
        onModuleInit(this);
      }

      @Cron('0 6 * * *')
      @OnOneInstance()
      async daily(): Promise<void> {}
    }
    return Reports;
  }

  it('fails the start if the scheduler finds methods by other metadata', async () => {
    const type = createReports();
    Reflect.deleteMetadata('SCHEDULER_TYPE', type.prototype.daily);
    await expect(startApp(withLocks([type]))).rejects.toThrow('Reports.daily would run on every replica');
  });

  it('fails the start if other code has put the method back', async () => {
    const type = createReports((instance) => Reflect.deleteProperty(instance, 'daily'));
    await expect(startApp(withLocks([type]))).rejects.toThrow('Reports.daily would run on every replica');
  });

  it('fails the start if its cron job lacks a member', async () => {
    const { prototype } = CronJob;
    const { lastDate } = prototype;
    Reflect.deleteProperty(prototype, 'lastDate');
    try {
      await expect(startApp(withLocks([createReports()]))).rejects.toThrow('have no "lastDate"');
    } finally {
      prototype.lastDate = lastDate;
    }
  });

  it('fails the start if a mixin has copied it to another class', async () => {
    @Injectable()
    class Orders {
      @Locked('orders')
      async ship(): Promise<void> {}
    }
    Object.assign(Orders.prototype, { daily: createReports().prototype.daily });
    await expect(startApp(withLocks([Orders]))).rejects.toThrow('Orders.daily would run on every replica');
  });
});
