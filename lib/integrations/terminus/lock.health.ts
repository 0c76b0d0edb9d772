import { Inject, Injectable, Logger, type OnModuleDestroy } from '@nestjs/common';
import { ModuleRef } from '@nestjs/core';
import * as terminus from '@nestjs/terminus';
import { LockConfigError } from '../../errors/lock-config.error.js';
import { isLockError } from '../../errors/lock.error.js';
import type { LockManager } from '../../core/lock-manager.js';
import { onAbort } from '../../core/utils/abort.js';
import { getLockServiceToken } from '../../invocation/get-lock-service-token.util.js';
import { howToImport } from '../../invocation/lock-service-injection.util.js';
import { DEFAULT_NAME } from '../../lock.constants.js';
import { LockService } from '../../lock.service.js';

/** Options of `LockHealthIndicator.pingCheck`. */
export interface LockPingCheckSettings {
  /** Name of the LockModule to check, if there are several. Default: `'default'`. */
  readonly service?: string | undefined;
  /** How long to wait for the lock, in milliseconds. After that, the result is `down`. Default: 1 000. */
  readonly timeoutMs?: number | undefined;
}

/** The same as `HealthIndicatorResult` of Terminus, which has no type parameter in Terminus 10. */
type HealthResult<Key extends string> = Record<Key, { status: 'up' | 'down'; [detail: string]: unknown }>;

/** One key for the probes of all processes, so that a process which crashes leaves no key of its own behind. */
const PROBE_KEY = 'nestjs-locked:health';
/** The probes of all replicas may hold the key at the same time. */
const MAX_PROBES = 2 ** 31 - 1;

/**
 * Checks whether locks can be acquired, for a health check with `@nestjs/terminus`. Add it to the providers of the
 * module that imports TerminusModule:
 *
 * ```ts
 * health.check([() => locks.pingCheck('locks')])
 * ```
 *
 * It acquires and releases a lock, because a server may answer reads and still refuse locks, for example if it is out
 * of memory. The key is `nestjs-locked:health`. Replicas that check at the same time do not wait for each other. Use it
 * for readiness, not for liveness: a restart does not repair the server, and the process would lose its locks.
 */
@Injectable()
export class LockHealthIndicator implements OnModuleDestroy {
  private readonly logger = new Logger(LockHealthIndicator.name);
  private isClosing = false;

  constructor(@Inject(ModuleRef) private readonly modules: ModuleRef) {}

  onModuleDestroy(): void {
    this.isClosing = true;
  }

  /**
   * Returns `up` if a lock could be acquired. `latencyMs` says how long that took, and `warnings` lists settings of the
   * server that may cost locks.
   *
   * Returns `down` if the server failed or did not answer within `timeoutMs`. The error is logged and not returned,
   * because it may name servers. Also returns `down` as soon as the application begins to close, although it still serves
   * requests then, so that no new ones are sent to it.
   *
   * With Terminus 10, it throws a `HealthCheckError` with the result in place of returning `down`.
   *
   * @param key the name of this check in the result.
   * @throws LockConfigError if there is no such LockModule, or if `timeoutMs` is not a number of milliseconds above 0.
   */
  async pingCheck<const Key extends string>(
    key: Key,
    { service = DEFAULT_NAME, timeoutMs = 1_000 }: LockPingCheckSettings = {},
  ): Promise<HealthResult<Key>> {
    if (typeof timeoutMs !== 'number' || !(timeoutMs > 0 && timeoutMs <= 2 ** 31 - 1)) {
      throw new LockConfigError(`timeoutMs must be a number of milliseconds above 0, not ${String(timeoutMs)}`);
    }
    const locks = this.serviceOf(service);
    const { name: backend } = locks.backend;
    if (this.isClosing) return reportDown(key, { backend, message: 'the application is closing' });
    const late = AbortSignal.timeout(timeoutMs);
    const timeUp = new Promise<never>((_, reject) => onAbort(late, reject));
    try {
      const latencyMs = await Promise.race([probe(locks, late), timeUp]);
      const { warnings = [] } = locks.backend;
      return createResult(key, 'up', { backend, latencyMs, ...(warnings.length > 0 && { warnings }) });
    } catch (error) {
      const tooLate = error === late.reason ? `no answer within ${timeoutMs} ms` : undefined;
      const known = tooLate ?? (isLockError(error) ? error.message : undefined);
      this.logger.warn(known === undefined ? error : `Health check '${key}' failed: ${known}`);
      return reportDown(key, { backend, message: tooLate ?? 'the backend failed. The log has the error.' });
    }
  }

  private serviceOf(name: string): LockManager {
    const token = getLockServiceToken(name);
    try {
      return this.modules.get<LockService>(token, { strict: false });
    } catch (error) {
      throw new LockConfigError(
        `LockHealthIndicator found no lock service '${name}'. Import ${howToImport(name)} in the root module.`,
        undefined,
        { cause: error },
      );
    }
  }
}

function createResult<Key extends string>(key: Key, status: 'up' | 'down', details: object): HealthResult<Key> {
  return { [key]: { ...details, status } } as HealthResult<Key>;
}

/** Returns the result `down`. Throws it for Terminus 10, which counts every returned result as healthy. */
function reportDown<Key extends string>(key: Key, details: object): HealthResult<Key> {
  const result = createResult(key, 'down', details);
  // A copy, because bundlers reject the name of an export that the installed version does not have.
  const { HealthIndicatorService, HealthCheckError } = { ...terminus } as {
    readonly HealthIndicatorService?: unknown;
    readonly HealthCheckError?: new (message: string, causes: unknown) => Error;
  };
  if (HealthIndicatorService !== undefined || HealthCheckError === undefined) return result;
  throw new HealthCheckError(`Health check '${key}' failed`, result);
}

/** Acquires and releases a lock. Returns how long the acquisition took, in milliseconds. */
async function probe(locks: LockManager, signal: AbortSignal): Promise<number> {
  const startedAt = performance.now();
  // Not `'shared'`, because a second probe of this process would then join the first one, without a request to the
  // backend.
  const mode = { limit: MAX_PROBES };
  // null: another caller holds the key exclusively. The backend has answered, so the check succeeds.
  const lock = await locks.tryAcquire(PROBE_KEY, { mode, signal, operation: LockHealthIndicator.name });
  const latencyMs = performance.now() - startedAt;
  await lock?.release();
  return Math.round(latencyMs * 100) / 100;
}
