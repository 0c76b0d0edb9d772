import { Logger } from '@nestjs/common';
import { MemoryBackend } from '../backends/memory/memory.backend.js';
import { isLock } from '../core/api/is-lock.js';
import type { LeaderOptions, LockKeys, RunOptions } from '../core/api/lock-options.interface.js';
import type { Body } from '../core/api/lock.interface.js';
import { markAsTestDouble } from '../core/contract/test-double.js';
import { LockManager } from '../core/lock-manager.js';
import { LockConfigError } from '../errors/lock-config.error.js';
import { isMock } from '../lock.service.js';

const substitutesByMock = new WeakMap<object, MockSubstitute>();

/**
 * The lock manager that the decorators use if a test has replaced the lock service with a mock. `useMocker` of
 * `@nestjs/testing` injects a mock into every class with a locked method, although the test asked for none. The locks
 * are in memory, and there are no records of jobs.
 */
export class MockSubstitute extends LockManager {
  /**
   * Returns a real lock service as it is, and the substitute for a mock.
   *
   * @param operation What needs the service, for messages.
   * @throws LockConfigError for a mock if NODE_ENV is `production`, because it does not exclude other replicas.
   */
  static resolve(service: LockManager, operation: string): LockManager {
    if (!isMock(service)) return service;
    const environment = process.env.NODE_ENV;
    const problem = `${operation}: the injected lock service is not a LockService, so it does not exclude other replicas.`;
    const remedy = 'Remove the mock, or the provider that replaces LockService.';
    if (environment === 'production') throw new LockConfigError(`${problem} ${remedy}`);
    let substitute = substitutesByMock.get(service);
    if (substitute === undefined) {
      if (environment !== 'test') new Logger('LockModule').warn(`${problem} ${remedy} In a test, set NODE_ENV=test.`);
      substitute = new MockSubstitute(service);
      substitutesByMock.set(service, substitute);
    }
    return substitute;
  }

  private constructor(private readonly mock: Partial<LockManager>) {
    super({ backend: markAsTestDouble(new MemoryBackend()) });
  }

  /** Passes the call to the mock. If its `run` is missing or does nothing, runs the body under a lock in memory. */
  override async run<T>(keys: LockKeys, ...args: [Body<T>] | [RunOptions, Body<T>]): Promise<T> {
    const [options, body] = args.length === 1 ? [{}, ...args] : args;
    const outerLock = LockManager.current();
    let hasStarted = false;
    const returned = this.mock.run?.(keys, options, (lock) => {
      hasStarted = true;
      if (isLock(lock) || LockManager.current() !== outerLock) return body(lock);
      // The mock has taken no lock, so the body gets one that excludes nothing. Without it, `fence` would fail.
      const backend = markAsTestDouble(new MemoryBackend());
      return new LockManager({ backend }).run(keys, { mode: options.mode }, (ownLock) => body(lock ?? ownLock));
    });
    // The type of `run` promises a result, but a mock may return anything.
    return hasStarted || typeof returned?.then === 'function'
      ? (returned as Promise<T>)
      : super.run(keys, options, body);
  }

  /** Passes the call to the mock. If its `runAsLeader` is missing or does nothing, no leader is elected. */
  override async runAsLeader(key: string, ...args: [Body<unknown>] | [LeaderOptions, Body<unknown>]): Promise<void> {
    const [options, body] = args.length === 1 ? [{}, ...args] : args;
    await this.mock.runAsLeader?.(key, options, body);
  }
}
