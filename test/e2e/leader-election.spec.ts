import { once } from 'node:events';
import { beforeEach, describe, expect, it, jest } from '@jest/globals';
import { Injectable, type Type } from '@nestjs/common';
import {
  getLockServiceToken,
  LeaderElection,
  type Lock,
  LockModule,
  LockService,
  type OnLeadershipAcquired,
  type OnLeadershipLost,
} from 'nestjs-locked';
import { MemoryBackend } from 'nestjs-locked/memory';
import { TestingBackend } from 'nestjs-locked/testing';
import { flushEventLoop, LogCollector, startApp, until } from '../support/applications/apps.js';
import { trackPromise } from '../support/backends/test-cluster.js';

let steps: string[] = [];
beforeEach(() => {
  steps = [];
});

describe('@LeaderElection', () => {
  const replica = (backend: MemoryBackend, leader: Type, log?: LogCollector): ReturnType<typeof startApp> =>
    startApp({ imports: [LockModule.forRoot({ backend })], providers: [leader] }, log);

  it('lets the next replica lead when the hooks of the first one have ended', async () => {
    @Injectable()
    @LeaderElection('one')
    class Leader implements OnLeadershipAcquired, OnLeadershipLost {
      async onLeadershipAcquired({ signal }: Lock): Promise<void> {
        steps.push('leads');
        await once(signal, 'abort');
      }

      async onLeadershipLost(): Promise<void> {
        await flushEventLoop();
        steps.push('has stopped');
      }
    }
    const backend = new MemoryBackend();
    const first = await replica(backend, Leader);
    await until(() => steps.length === 1);
    await replica(backend, Leader);
    await first.close();
    await until(() => steps.length === 3);
    expect(steps).toEqual(['leads', 'has stopped', 'leads']);
  });

  it('calls onLeadershipLost after onLeadershipAcquired has ended, although the lock was lost before', async () => {
    const backend = new TestingBackend();
    let connect = (): void => undefined;
    @Injectable()
    @LeaderElection('slow')
    class Leader implements OnLeadershipAcquired, OnLeadershipLost {
      async onLeadershipAcquired({ signal }: Lock): Promise<void> {
        steps.push('connects');
        await new Promise<void>((resolve) => (connect = resolve));
        steps.push(signal.aborted ? 'is late' : 'leads');
      }

      onLeadershipLost(): void {
        steps.push('stops');
      }
    }
    await startApp({ imports: [LockModule.forRoot({ backend })], providers: [Leader] });
    await until(() => steps.length === 1);
    await backend.revoke('slow');
    await flushEventLoop();
    connect();
    await until(() => steps.length === 4);
    expect(steps).toEqual(['connects', 'is late', 'stops', 'connects']);
    connect();
  });

  it('gives up a leadership whose hook failed, aborts its signal, and competes again', async () => {
    const locks: Lock[] = [];
    @Injectable()
    @LeaderElection('failing')
    class Leader implements OnLeadershipAcquired, OnLeadershipLost {
      onLeadershipAcquired(lock: Lock): void {
        locks.push(lock);
        if (locks.length === 1) throw new Error('no mailbox');
      }

      onLeadershipLost(): void {
        steps.push('lost');
      }
    }
    const log = new LogCollector();
    await replica(new MemoryBackend(), Leader, log);
    await until(() => locks.length === 2);
    expect(log.errors.map((error) => (error as Error).message)).toEqual(['no mailbox']);
    expect([locks[0]!.signal.aborted, locks[1]!.signal.aborted, steps]).toEqual([true, false, ['lost']]);
  });

  it('logs an error during the shutdown once, as runAsLeader does', async () => {
    const lead = async ({ key, signal }: Lock): Promise<never> => {
      steps.push(key);
      await once(signal, 'abort');
      throw new Error(key);
    };
    @Injectable()
    @LeaderElection('decorator')
    class Leader implements OnLeadershipAcquired {
      onLeadershipAcquired(lock: Lock): Promise<never> {
        return lead(lock);
      }
    }
    const log = new LogCollector();
    const app = await replica(new MemoryBackend(), Leader, log);
    const leading = app.get(LockService).runAsLeader('service', lead);
    await until(() => steps.length === 2);
    await Promise.all([app.close(), leading]);
    expect(log.errors.map(String).toSorted()).toEqual(['Error: decorator', 'Error: service']);
  });

  describe('with several classes', () => {
    @Injectable()
    @LeaderElection('invoices')
    class Invoices implements OnLeadershipAcquired {
      onLeadershipAcquired({ key }: Lock): void {
        steps.push(`${this.constructor.name} leads ${key}`);
      }
    }

    it('fails the start if two of them have one key', async () => {
      @Injectable()
      class Reminders extends Invoices {}
      const started = startApp({ imports: [LockModule.forRoot()], providers: [Invoices, Reminders] });
      await expect(started).rejects.toThrow('Invoices and Reminders have the key "invoices"');
    });

    it('fails the start if one of them has two keys', async () => {
      @Injectable()
      @LeaderElection('a')
      @LeaderElection('b')
      class Twice extends Invoices {}
      await expect(replica(new MemoryBackend(), Twice)).rejects.toThrow('only one @LeaderElection');
    });

    it('lets the key of a subclass replace the key of its base class', async () => {
      @Injectable()
      @LeaderElection('reminders')
      class Reminders extends Invoices {}
      await startApp({ imports: [LockModule.forRoot()], providers: [Reminders, Invoices] });
      await until(() => steps.length === 2);
      expect(steps.toSorted()).toEqual(['Invoices leads invoices', 'Reminders leads reminders']);
    });
  });

  it.each<[key: string, options: object, message: string]>([
    ['', {}, 'Leader: key must not be an empty string'],
    ['one', { leaseMs: -5 }, 'Leader: leaseMs must be'],
    ['one', { ttl: 5_000 }, 'Leader: unknown option "ttl". Set leaseMs'],
  ])('fails the start if the key or an option is wrong: %j, %j', async (key, options, message) => {
    @Injectable()
    @LeaderElection(key, options)
    class Leader implements OnLeadershipAcquired {
      onLeadershipAcquired(): void {}
    }
    await expect(replica(new MemoryBackend(), Leader)).rejects.toThrow(message);
  });
});

describe.each(['default', 'other'])('runAsLeader() of the service %s with backgroundTasks: false', (name) => {
  async function start() {
    const log = new LogCollector();
    const imports = [LockModule.forRoot({ backgroundTasks: false }), LockModule.forRoot({ name: 'other' })];
    const app = await startApp({ imports }, log);
    return { app, locks: app.get<LockService>(getLockServiceToken(name)), lines: jest.spyOn(log, 'log').mock.calls };
  }

  it('logs one line, and stays pending until its signal aborts or the application closes', async () => {
    const { app, locks, lines } = await start();
    const [body, stop] = [jest.fn(), new AbortController()];
    const calls = [locks.runAsLeader('a', { signal: stop.signal }, body), locks.runAsLeader('b', body)];
    const tracked = calls.map((call) => trackPromise(call));
    await flushEventLoop();
    expect(tracked.map(({ state }) => state)).toEqual(['pending', 'pending']);
    expect(lines.map(String)).toEqual(['a', 'b'].map((key) => expect.stringMatching(`"${key}".*backgroundTasks`)));
    stop.abort();
    await calls[0];
    await app.close();
    await calls[1];
    expect(body).not.toHaveBeenCalled();
  });

  it('checks its arguments', async () => {
    const { locks } = await start();
    await expect(locks.runAsLeader('', () => undefined)).rejects.toThrow('key');
    await expect(locks.runAsLeader('a', { leaseMs: -1 }, () => undefined)).rejects.toThrow('leaseMs');
  });
});
