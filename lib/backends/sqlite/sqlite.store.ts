import { resolve } from 'node:path';
import { setImmediate as nextTurn, setTimeout as sleep } from 'node:timers/promises';
import { LockBackendError } from '../../errors/lock-backend.error.js';
import { LockConfigError } from '../../errors/lock-config.error.js';
import { quote } from '../../errors/messages.js';
import { NotSentError } from '../../errors/not-sent.error.js';
import { assertKnownOptions } from '../../core/utils/validate-options.js';
import type { ClockDriftOptions } from '../cas/cas.backend.js';
import type { CasStore, Version, VersionedValue, WriteResult } from '../cas/cas-store.interface.js';
import { classified, type FinalErrors } from '../cas/utils/classify-error.js';
import { listInPages } from '../cas/utils/paginate.js';
import { loadSqlite } from './sqlite.driver.js';
import { SqliteFile } from './sqlite-file.js';

export interface SqliteBackendOptions extends ClockDriftOptions {
  /**
   * Path of the file, such as `'/var/lib/shop/locks.sqlite'`, the same in all processes. The store creates the file, but
   * not its folder. Use it for locks only. It must be on a disk of this machine, and not on a network drive.
   */
  readonly file: string;
}

/** How long a call is repeated while other processes write, in milliseconds. Each write takes about 0.1 ms. */
const GIVE_UP_AFTER_MS = 1_000;
/** The longest pause between two of these attempts, in milliseconds. */
const LONGEST_PAUSE_MS = 10;
/** For how long calls may run without a turn of the event loop, in milliseconds. */
const PAUSE_EVERY_MS = 5;
/** How often waiting claims look for changes, in milliseconds. */
const LOOK_EVERY_MS = 5;

/** A waiting claim, with the version of its queue that it knows of. */
interface Watcher {
  readonly key: string;
  readonly changed: () => void;
  version: Version | undefined;
}

/** By the messages of SQLite, which are the same with both drivers. */
const FINAL_ERRORS: FinalErrors = {
  config: [
    [
      /unable to open|directory does not exist/,
      'cannot be opened. Create its folder, and allow this user to write there',
    ],
    [/readonly|permission denied/, 'cannot be written. Allow this user to write to it, and to its -wal and -shm files'],
    [/not a database/, 'is not a database of SQLite. Set another file, which need not exist'],
  ],
  refused: [
    [/disk is full/, 'the disk is full. New locks are refused until space is freed'],
    [/malformed/, 'is damaged. Stop all processes that use it, and delete it with its -wal and -shm files'],
  ],
};

/** The compare-and-swap store of `SqliteBackend`. */
export class SqliteStore implements CasStore {
  readonly name = 'sqlite';
  private readonly path: string;
  private file: SqliteFile | undefined;
  private isClosed = false;
  private pauseDueAt = 0;
  private readonly watchers = new Set<Watcher>();
  private looking: NodeJS.Timeout | undefined;
  /** The latest write that the watchers know of. */
  private latestWrite: number | undefined;

  /** Opens the file at the first call. @throws LockConfigError if an option is wrong. */
  constructor(options: SqliteBackendOptions) {
    assertKnownOptions(options, { file: true, driftRatio: true });
    const { file } = options;
    if (typeof file !== 'string' || /^$|^:memory:$|^file:|\0/.test(file)) {
      throw new LockConfigError(
        "SqliteBackend: file must be the path of a file, such as '/var/lib/shop/locks.sqlite'. Is a setting missing? For locks within one process, use MemoryBackend",
      );
    }
    this.path = resolve(file);
  }

  read(key: string): Promise<VersionedValue | null> {
    return this.run((file) => file.read(key));
  }

  write(key: string, next: Uint8Array | null, expected: Version | null): Promise<WriteResult> {
    return this.run((file) => file.write(key, next, expected));
  }

  /** SQLite cannot notify another process. But it takes some microseconds to see whether one has written. */
  watch(key: string, changed: () => void): () => void {
    const watcher = { key, changed, version: this.versionOf(key) };
    this.watchers.add(watcher);
    // Does not keep the process alive, because a waiting caller has timers of its own for that.
    this.looking ??= setInterval(() => this.look(), LOOK_EVERY_MS).unref();
    return () => {
      this.watchers.delete(watcher);
      if (this.watchers.size > 0) return;
      clearInterval(this.looking);
      this.looking = undefined;
    };
  }

  list(prefix: string): AsyncIterable<string> {
    return listInPages(prefix, (...page) => this.run((file) => file.list(...page)));
  }

  async close(): Promise<void> {
    this.isClosed = true;
    this.file?.close();
    this.file = undefined;
  }

  /** Tells the watchers whose queues have changed. */
  private look(): void {
    const latest = this.seen((file) => file.latestWrite);
    if (latest === this.latestWrite) return;
    this.latestWrite = latest;
    for (const watcher of this.watchers) {
      const version = this.versionOf(watcher.key);
      if (version === watcher.version) continue;
      watcher.version = version;
      watcher.changed();
    }
  }

  private versionOf(key: string): Version | undefined {
    return this.seen((file) => file.read(key)?.version);
  }

  /** Returns undefined after an error, because the calls of the claims report it. */
  private seen<T>(look: (file: SqliteFile) => T): T | undefined {
    try {
      return this.file && look(this.file);
    } catch {
      return undefined;
    }
  }

  /**
   * Repeats the work while other processes write. The pauses are asynchronous, because SQLite would block the event
   * loop.
   */
  private async run<T>(work: (file: SqliteFile) => T): Promise<T> {
    const giveUpAt = performance.now() + GIVE_UP_AFTER_MS;
    if (performance.now() >= this.pauseDueAt) {
      // No call waits for anything outside of this process. So without a pause, a series of locks would let no timer run,
      // and the renewals of other locks would be late.
      await nextTurn();
      this.pauseDueAt = performance.now() + PAUSE_EVERY_MS;
    }
    for (let longestMs = 1; ; longestMs = Math.min(2 * longestMs, LONGEST_PAUSE_MS)) {
      try {
        return work(await this.open());
      } catch (error) {
        if (!isBusy(error)) throw classified(`sqlite ${quote(this.path)}`, FINAL_ERRORS, error);
      }
      if (performance.now() >= giveUpAt) {
        throw new NotSentError(new Error(`sqlite: other processes have locked the file for ${GIVE_UP_AFTER_MS} ms`));
      }
      await sleep(longestMs * Math.random());
    }
  }

  /** Returns the open file. Opens it again if it was deleted or replaced, because other processes use the new one. */
  private async open(): Promise<SqliteFile> {
    const open = await loadSqlite();
    if (this.isClosed) throw new LockBackendError(undefined, 'sqlite: the store is closed');
    if (this.file?.isReplaced) {
      this.file.close();
      this.file = undefined;
    }
    return (this.file ??= new SqliteFile(open, this.path));
  }
}

/** Returns whether another process was writing, so that the statement had no effect and can be repeated. */
function isBusy(error: unknown): boolean {
  return /database is locked|locking protocol/.test((error as Error).message);
}
