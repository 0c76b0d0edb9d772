import { resolve } from 'node:path';
import { setImmediate as yieldToEventLoop, setTimeout as sleep } from 'node:timers/promises';
import { DEFAULT_LOCK_TABLE } from '../../core/contract/default-namespaces.js';
import { LockBackendError } from '../../errors/lock-backend.error.js';
import { quote } from '../../errors/messages.js';
import { NotSentError } from '../../errors/not-sent.error.js';
import { getErrorDetails } from '../../utils/get-error-details.js';
import { ResponseTimeouts } from '../../utils/response-timeouts.js';
import type { Timer } from '../../utils/timer-heap.js';
import {
  isName,
  MISSING_SETTING_ADVICE,
  type OptionRules,
  requireOption,
  validateBackendOptions,
} from '../../utils/validate-options.js';
import type { CasStore, CasWrite, VersionedValue, WriteResult } from '../cas/cas-store.interface.js';
import type { ClockDriftOptions } from '../cas/cas.backend.js';
import { classifyError, type NonRetryableErrors } from '../cas/utils/classify-error.js';
import { DRIFT_RATIO_RULE } from '../cas/utils/option-rules.js';
import { listInPages } from '../cas/utils/paginate.js';
import { SqliteFile, VERSION_TABLE } from './sqlite-file.js';
import { loadSqlite } from './sqlite.driver.js';

/** The options of a `SqliteBackend`. */
export interface SqliteBackendOptions extends ClockDriftOptions {
  /**
   * The path of the database file, such as `'/var/lib/shop/locks.sqlite'`. All processes must use the same file. The
   * backend creates the file, but not its directory. Do not store anything else in the file. The file must be on a
   * local disk, not on a network drive.
   */
  readonly file: string;
}

const OPTION_RULES: OptionRules<SqliteBackendOptions> = {
  file: requireOption(
    [
      "the path of a file, such as '/var/lib/shop/locks.sqlite'",
      (value) => isName(value) && !/^:memory:$|^file:|\0/.test(value),
    ],
    `${MISSING_SETTING_ADVICE} For locks within one process, use MemoryBackend`,
  ),
  driftRatio: DRIFT_RATIO_RULE,
};

/** How long a call is retried while other processes hold the write lock. Each of their writes takes about 0.1 ms. */
const BUSY_TIMEOUT_MS = 1_000;
/** The upper limit of the exponential backoff between the retries of a call that finds the file locked. */
const MAX_RETRY_DELAY_MS = 10;
/** How long consecutive calls may run before the store yields to the event loop. */
const YIELD_INTERVAL_MS = 5;

/** The errors that a retry cannot fix. They are matched by SQLite's messages, which are the same with both drivers. */
const PERMANENT_ERRORS: NonRetryableErrors = {
  config: [
    [
      /unable to open|directory does not exist/,
      'cannot be opened. Create its folder, and allow this user to write there',
    ],
    [/readonly|permission denied/, 'cannot be written. Allow this user to write to it, and to its -wal and -shm files'],
    [/not a database/, 'is not a database of SQLite. Set another file, which need not exist'],
    [
      /ON CONFLICT clause does not match|no such column|has no column/,
      `has tables that another program has changed. Drop the tables ${DEFAULT_LOCK_TABLE} and ${VERSION_TABLE}, ` +
        'which are then created again',
    ],
  ],
  refused: [
    [/disk is full/, 'the disk is full. New locks are refused until space is freed'],
    [/malformed/, 'is damaged. Stop all processes that use it, and delete it with its -wal and -shm files'],
  ],
};

/**
 * The compare-and-swap store of `SqliteBackend`.
 *
 * @internal
 */
export class SqliteStore implements CasStore {
  readonly name = 'sqlite';
  /** A batch of this size blocks the event loop for a few milliseconds. */
  readonly maxBatchSize = 200;
  private readonly path: string;
  private readonly timeouts = new ResponseTimeouts();
  private file: SqliteFile | undefined;
  private isClosed = false;
  private nextYieldAt = 0;

  /**
   * Validates the options. The file is opened when the store is first used.
   *
   * @throws LockConfigError if an option is invalid.
   */
  constructor(options: SqliteBackendOptions) {
    validateBackendOptions(options, OPTION_RULES, 'SqliteBackend', 'file');
    this.path = resolve(options.file);
  }

  read(key: string): Promise<VersionedValue | null> {
    return this.runWithRetry((file) => file.read(key));
  }

  write(write: CasWrite): Promise<WriteResult> {
    return this.runWithRetry((file) => file.write(write));
  }

  writeBatch(writes: readonly CasWrite[]): Promise<readonly (WriteResult | undefined)[]> {
    // A batch of renewals or releases does not yield, because the next turn of the event loop may be seconds away.
    const mayYield = writes.some(({ expected }) => expected === null);
    return this.runWithRetry((file) => file.writeBatch(writes), mayYield);
  }

  list(prefix: string, after?: string): AsyncIterable<string> {
    return listInPages(prefix, after, (...page) => this.runWithRetry((file) => file.list(...page)));
  }

  async loadDriver(): Promise<void> {
    await loadSqlite();
  }

  async close(): Promise<void> {
    this.isClosed = true;
    this.file?.close();
    this.file = undefined;
  }

  /**
   * Runs the callback with the open file, and retries with backoff while another process holds the write lock. The
   * store waits asynchronously, because SQLite's own busy timeout would block the event loop.
   *
   * @throws NotSentError if the file is still locked after `BUSY_TIMEOUT_MS`, not counting the time in which this
   * process did not run.
   */
  private async runWithRetry<T>(callback: (file: SqliteFile) => T, mayYield = true): Promise<T> {
    if (mayYield && performance.now() >= this.nextYieldAt) {
      // Yield regularly, because SQLite calls are synchronous. Otherwise a loop of lock operations would keep timers
      // from firing, and delay the renewals of other locks.
      await yieldToEventLoop();
      this.nextYieldAt = performance.now() + YIELD_INTERVAL_MS;
    }
    const busy: { timeout?: Timer; hasTimedOut: boolean } = { hasTimedOut: false };
    try {
      for (let maxDelayMs = 1; ; maxDelayMs = Math.min(2 * maxDelayMs, MAX_RETRY_DELAY_MS)) {
        try {
          return await this.runOnFile(callback);
        } catch (error) {
          if (!isBusyError(error)) throw classifyError(`sqlite ${quote(this.path)}`, PERMANENT_ERRORS, error);
        }
        if (busy.hasTimedOut) {
          throw new NotSentError(new Error(`sqlite: other processes have locked the file for ${BUSY_TIMEOUT_MS} ms`));
        }
        busy.timeout ??= this.timeouts.start(BUSY_TIMEOUT_MS, false, () => (busy.hasTimedOut = true));
        await sleep(maxDelayMs * Math.random());
      }
    } finally {
      this.timeouts.cancel(busy.timeout);
    }
  }

  /**
   * Runs the callback with the open file. Opens the path again if the file was deleted or replaced, because other
   * processes use the new file, and if a table was dropped, because opening the file creates the tables.
   */
  private async runOnFile<T>(callback: (file: SqliteFile) => T): Promise<T> {
    const open = await loadSqlite();
    if (this.isClosed) throw new LockBackendError(undefined, 'sqlite: the backend is closed');
    try {
      if (this.file?.isReplaced === false) return callback(this.file);
    } catch (error) {
      if (!/no such table/.test(getErrorDetails(error).message)) throw error;
    }
    this.file?.close();
    this.file = undefined;
    this.file = new SqliteFile(open, this.path);
    return callback(this.file);
  }
}

/**
 * Returns whether a statement failed because another process was writing. Such a statement had no effect, and can be
 * retried.
 */
function isBusyError(error: unknown): boolean {
  return /database is locked|locking protocol/.test((error as Error).message);
}
