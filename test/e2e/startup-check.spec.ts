import { beforeAll, beforeEach, describe, expect, it, jest } from '@jest/globals';
import {
  applyDecorators,
  Controller,
  Inject,
  Injectable,
  Module,
  type ModuleMetadata,
  Optional,
  type Type,
  UseInterceptors,
} from '@nestjs/common';
import * as core from '@nestjs/core';
import { ModuleRef, REQUEST } from '@nestjs/core';
import { GrpcMethod, GrpcStreamCall, GrpcStreamMethod } from '@nestjs/microservices';
import { Cron, ScheduleModule, SchedulerRegistry } from '@nestjs/schedule';
import {
  LeaderElection,
  Locked,
  type LockedOptions,
  LockInterceptor,
  LockModule,
  LockService,
  OnOneInstance,
} from 'nestjs-locked';
import { MemoryBackend } from 'nestjs-locked/memory';
import { ScheduleAdapter } from '../../lib/features/jobs/interop/schedule.adapter.js';
import {
  captureError,
  LogCollector,
  advanceSeconds,
  getStartupProblems,
  startApp,
  freezeTime,
} from '../support/applications/apps.js';

const problems = (metadata: ModuleMetadata): Promise<string[]> => getStartupProblems(withLocks(metadata));

/** Starts the application, and returns the lines of its warning. */
async function warnings(metadata: ModuleMetadata): Promise<string[]> {
  const log = new LogCollector();
  await startApp(withLocks(metadata), log);
  const logged = log.warnings.filter((warning) => warning.startsWith('[LockModule] '));
  expect(logged.length).toBeLessThanOrEqual(1);
  return logged.flatMap((warning) => warning.slice('[LockModule] '.length).split('\n'));
}

function withLocks(metadata: ModuleMetadata): ModuleMetadata {
  return { ...metadata, imports: [LockModule.forRoot(), ...(metadata.imports ?? [])] };
}

describe('an invalid key or option', () => {
  // test/unit/core/options.spec.ts has all rules of the core.
  const cases: [key: string, options: LockedOptions][] = [
    ['', {}],
    [undefined as unknown as string, {}],
    ['wallet:${id}', {}],
    ['key', { waitMs: -1 }],
    ['key', { onLost: 'ignored' as 'ignore' }],
    ['key', { service: '' }],
    ['key', { onBusy: 'ignore' as unknown as 'skip' }],
    ['key', null as unknown as LockedOptions],
  ];

  it.each(cases)(
    'fails the start, and a call without an application, with the name of the method: %p, %p',
    async (key, options) => {
      @Injectable()
      class Orders {
        @Locked(key, options)
        async ship(): Promise<void> {}
      }
      expect(await problems({ providers: [Orders] })).toEqual([expect.stringMatching(/^Orders\.ship: /)]);
      await expect(new Orders().ship()).rejects.toMatchObject({
        code: 'LOCK_CONFIG',
        message: expect.stringMatching(/^Orders\.ship: /),
      });
    },
  );
});

describe('a fixed key with a placeholder', () => {
  it('fails the start also in a list, a job and a leader, and the error shows a function', async () => {
    @Injectable()
    @LeaderElection('leader:${name}')
    class Wallets {
      onLeadershipAcquired(): void {}

      @Locked(['shop', 'wallet:${id}'])
      async deposit(): Promise<void> {}

      @Cron('0 0 * * *')
      @OnOneInstance({ key: 'sync:${target}' })
      async sync(): Promise<void> {}
    }
    const found = await problems({ imports: [ScheduleModule.forRoot()], providers: [Wallets] });
    expect(found.toSorted()).toEqual([
      expect.stringMatching(/^Wallets\.deposit: key "wallet:\$\{id\}" .* \(…\) => `wallet:\$\{id\}`/),
      expect.stringMatching(/^Wallets\.sync: key "sync:.* => `/),
      expect.stringMatching(/^Wallets: key "leader:.* => `/),
    ]);
    expect(() => LockInterceptor('cart:${user.id}')).toThrow('=> `cart:${user.id}`');
  });
});

describe('LockService in the providers of a module', () => {
  it('fails the start, and the error names LockModule', async () => {
    expect(await problems({ providers: [LockService] })).toEqual([
      expect.stringMatching(/Remove LockService from providers, and import LockModule\.forRoot\(\)/),
    ]);
  });
});

describe('an application with several mistakes', () => {
  it('reports all of them in one error', async () => {
    @Injectable()
    class Orders {
      @Locked('order', { waitMs: -1 })
      async ship(): Promise<void> {}

      @Locked('order', { minHoldMs: 2_000, maxHoldMs: 1_000 })
      async bill(): Promise<void> {}

      @Locked('order', { service: 'nowhere' })
      async pack(): Promise<void> {}
    }

    @Controller()
    class Reports {
      @Locked('')
      async monthly(): Promise<void> {}
    }

    const found = await problems({
      imports: [LockModule.forRoot()],
      controllers: [Reports],
      providers: [Orders],
    });
    expect(found.toSorted()).toEqual([
      expect.stringMatching(/^LockModule 'default' is imported twice/),
      expect.stringMatching(/^Orders\.bill: minHoldMs .* at most maxHoldMs, which is 1000, not 2000/),
      expect.stringMatching(/^Orders\.pack in \w+ needs the lock service 'nowhere', but that service was not injected/),
      expect.stringMatching(/^Orders\.ship: waitMs .* not -1$/),
      expect.stringMatching(/^Reports\.monthly: key must not be an empty string/),
    ]);
  });
});

describe('an instance of a class with @Locked', () => {
  class Wallets {
    @Locked('wallet')
    async deposit(): Promise<string> {
      return 'done';
    }
  }

  it.each([
    ['useFactory', { provide: Wallets, useFactory: () => new Wallets() }],
    ['an asynchronous useFactory', { provide: Wallets, useFactory: async () => new Wallets() }],
    ['useValue', { provide: Wallets, useValue: new Wallets() }],
  ])('fails the start if it comes from %s', async (_source, provider) => {
    const found = await problems({ providers: [provider] });
    expect(found).toEqual([expect.stringMatching(/^Wallets\.deposit in \w+ needs .* Nest must create the instance/)]);
    expect(found[0]).toMatch(/providers: \[TheClass\].* locks\.run\(key, callback\)/);
  });

  it('links to the remedies at the first call if a factory creates it later, as for each tenant', async () => {
    await expect(new Wallets().deposit()).rejects.toThrow('errors.md#missing-lock-service');
  });

  it('is accepted if Nest created it for a factory, or if a test replaced its locked methods', async () => {
    const stub = Object.assign(new Wallets(), { deposit: async () => 'stubbed' });
    const app = await startApp(
      withLocks({
        providers: [
          Wallets,
          { provide: 'ALIAS', useExisting: Wallets },
          { provide: 'HANDED_ON', inject: [Wallets], useFactory: (wallets: Wallets) => wallets },
          { provide: 'CREATED', inject: [ModuleRef], useFactory: (nest: ModuleRef) => nest.create(Wallets) },
          { provide: 'STUB', useValue: stub },
        ],
      }),
    );
    for (const token of [Wallets, 'ALIAS', 'HANDED_ON', 'CREATED']) {
      expect(await app.get<Wallets>(token).deposit()).toBe('done');
    }
  });
});

describe('an override without @Locked', () => {
  it('causes one warning with both names, however many classes inherit it', async () => {
    class Base {
      @Locked('visit')
      async visit(): Promise<void> {}
    }

    class Between extends Base {
      override async visit(): Promise<void> {}
    }

    @Injectable()
    class First extends Between {}

    @Injectable()
    class Second extends Between {}

    const found = await warnings({ providers: [First, Second] });
    expect(found).toEqual([
      expect.stringMatching(/^Between\.visit overrides Base\.visit, but does not repeat its lock decorator/),
    ]);
  });

  it('gets advice with which a call of super works', async () => {
    function createOrders(baseOptions: { reentrant?: true }, ...decorators: MethodDecorator[]) {
      class Base {
        @Locked('order', baseOptions)
        async update(): Promise<string> {
          return 'updated';
        }
      }

      @Injectable()
      class Orders extends Base {
        @applyDecorators(...decorators)
        override async update(): Promise<string> {
          return super.update();
        }
      }
      return Orders;
    }
    expect(await warnings({ providers: [createOrders({})] })).toEqual([
      expect.stringMatching(/Repeat the decorator.*also set reentrant: true on Base\.update\.$/),
    ]);
    const Orders = createOrders({ reentrant: true }, Locked('order') as MethodDecorator);
    const app = await startApp(withLocks({ providers: [Orders] }));
    expect(await app.get(Orders).update()).toBe('updated');
  });
});

describe.each([GrpcStreamMethod, GrpcStreamCall])('a handler with %p', (GrpcStream) => {
  function createBank(decorators: readonly Function[], ...interceptors: Type[]): ModuleMetadata {
    @Controller()
    @UseInterceptors(...interceptors)
    class Bank {
      @applyDecorators(...(decorators as MethodDecorator[]))
      async deposit(): Promise<void> {}

      @GrpcMethod()
      @Locked('wallet')
      async pay(): Promise<void> {}
    }
    return { controllers: [Bank] };
  }

  it.each([
    ['@Locked below it', () => createBank([Locked('wallet'), GrpcStream()])],
    ['@Locked above it', () => createBank([GrpcStream(), Locked('wallet')])],
    ['LockInterceptor', () => createBank([GrpcStream(), UseInterceptors(LockInterceptor('wallet'))])],
    ['LockInterceptor on its class', () => createBank([GrpcStream()], LockInterceptor('wallet'))],
  ])('fails the start with %s', async (_name, create) => {
    expect(await problems(create())).toEqual([
      expect.stringMatching(/^Bank\.deposit receives a stream from a gRPC client.*Lock a method of a service/),
    ]);
  });

  it('starts if the LockInterceptor of its class has the option when', async () => {
    expect(await warnings(createBank([GrpcStream()], LockInterceptor('wallet', { when: () => false })))).toEqual([]);
  });
});

describe('a request-scoped LockModule', () => {
  it('fails the start, because the locks of two requests would not exclude each other', async () => {
    const perRequest = LockModule.forRootAsync({ name: 'mine', inject: [REQUEST], useFactory: () => ({}) });
    const [problem] = await problems({ imports: [perRequest] });
    expect(problem).toMatch(/^LockModule 'mine' depends on a request-scoped provider/);
  });
});

describe('a backend that does not answer', () => {
  it('causes one warning with the reason, and does not delay the start', async () => {
    freezeTime();
    const log = new LogCollector();
    const backend = Object.assign(new MemoryBackend(), {
      inspect: () => new Promise<never>((_, reject) => setTimeout(reject, 100, new Error('login refused'))),
    });
    await startApp({ imports: [LockModule.forRoot({ backend })] }, log);
    expect(log.warnings).toEqual([]);
    await advanceSeconds(1);
    expect(log.warnings).toEqual([expect.stringMatching(/LockModule 'default'.* login refused/)]);
  });
});

describe('a locked method with a schedule', () => {
  // No job is due at this time, in any time zone.
  beforeEach(() => void jest.useFakeTimers({ now: new Date('2026-12-24T06:07:00Z') }));

  @Injectable()
  class Reports {
    @Cron('0 6 * * *')
    @OnOneInstance()
    async send(): Promise<void> {}
  }

  it('causes a warning if there is no ScheduleModule, because it would never run', async () => {
    expect(await warnings({ providers: [Reports] })).toEqual([expect.stringContaining('Reports.send has a schedule')]);
    expect(await warnings({ imports: [ScheduleModule.forRoot()], providers: [Reports] })).toEqual([]);
    @Injectable()
    class JobAdmin {
      getCronJobs(): void {}
    }
    expect(await warnings({ providers: [JobAdmin, Reports] })).toHaveLength(1);
  });

  it('causes a warning if a bundler shortens the names of classes, because the name of the job may change', async () => {
    const types = [SchedulerRegistry, ScheduleAdapter].map((type) => ({ type, name: type.name }));
    for (const { type } of types) Object.defineProperty(type, 'name', { value: 'a' });
    try {
      expect(await warnings({ imports: [ScheduleModule.forRoot()], providers: [Reports] })).toEqual([
        expect.stringContaining('Reports.send has the name of a minified class'),
      ]);
    } finally {
      for (const { type, name } of types) Object.defineProperty(type, 'name', { value: name });
    }
    const renamed = { n: class extends Reports {} };
    expect(await warnings({ imports: [ScheduleModule.forRoot()], providers: [renamed.n] })).toEqual([
      expect.stringContaining('n.send has the name of a minified class'),
    ]);
  });

  it('causes a warning if @OnOneInstance has no schedule, because it would run on every replica', async () => {
    @Injectable()
    class Timers {
      @OnOneInstance()
      async send(): Promise<void> {}
    }
    expect(await warnings({ imports: [ScheduleModule.forRoot()], providers: [Timers] })).toEqual([
      expect.stringContaining('Timers.send has @OnOneInstance, but no schedule'),
    ]);
    @Injectable()
    class Scheduled extends Timers {
      @Cron('0 6 * * *')
      @OnOneInstance()
      override async send(): Promise<void> {}
    }
    expect(await warnings({ imports: [ScheduleModule.forRoot()], providers: [Scheduled] })).toEqual([]);
  });

  it('fails the start if an option does not exist', async () => {
    @Injectable()
    class Jobs {
      @Cron('0 6 * * *')
      @OnOneInstance({ kye: 'a' } as object)
      async send(): Promise<void> {}
    }
    expect(await problems({ providers: [Jobs] })).toEqual([
      'Jobs.send: unknown option "kye". The options are key, service, catchUpMs.',
    ]);
  });
});

describe('a library with another copy of the package', () => {
  let other: typeof import('nestjs-locked');

  beforeAll(() =>
    jest.isolateModulesAsync(async () => {
      jest.unstable_mockModule('@nestjs/core', () => core);
      other = await import('nestjs-locked');
    }),
  );

  const users: Record<string, () => Type> = {
    'injects LockService': () => {
      @Injectable()
      class Billing {
        constructor(@Inject(other.LockService) readonly locks: unknown) {}
      }
      return Billing;
    },
    'has @Locked': () => {
      @Injectable()
      class Billing {
        @other.Locked('bill')
        async bill(): Promise<void> {}
      }
      return Billing;
    },
    'has @LeaderElection': () => {
      @Injectable()
      @other.LeaderElection('bills')
      class Billing {
        onLeadershipAcquired(): void {}
      }
      return Billing;
    },
    'has a LockInterceptor': () => {
      @Controller()
      @UseInterceptors(other.LockInterceptor('bill'))
      class Billing {}
      return Billing;
    },
  };

  it.each(Object.keys(users))('%s: the start fails, and the log names the module and both copies', async (use) => {
    const user = users[use]!();
    @Module({ controllers: [user], providers: [user] })
    class BillingModule {}
    const log = new LogCollector();
    expect(await captureError(startApp(withLocks({ imports: [BillingModule] }), log))).toBeInstanceOf(Error);
    expect(log.errors).toContainEqual(expect.stringMatching(/Two copies of nestjs-locked .*: Billing/));
  });

  it('starts if a module provides its LockService', async () => {
    const locks = { provide: other.LockService, useValue: {} };
    await startApp(withLocks({ providers: [users['injects LockService']!(), locks] }));
  });

  it('starts if a constructor has parameters of its type, but injects something else or nothing', async () => {
    @Injectable()
    @Reflect.metadata('design:paramtypes', [other.LockService, other.LockService])
    class Billing {
      constructor(
        @other.InjectLockService('bills') readonly locks: unknown,
        @Optional() readonly others: unknown,
      ) {}
    }
    const app = await startApp(withLocks({ imports: [LockModule.forRoot({ name: 'bills' })], providers: [Billing] }));
    expect(app.get(Billing)).toEqual({ locks: expect.any(LockService), others: undefined });
  });

  it('fails the start if the library imports its own LockModule', async () => {
    const [problem] = await problems({ imports: [other.LockModule.forRoot()] });
    expect(problem).toMatch(/LockModule 'default' is imported twice/);
  });
});
