import { setImmediate as nextTurn } from 'node:timers/promises';
import type { LockInfo } from '../core/lock-info.js';
import type { LockManager } from '../core/lock-manager.js';
import { type ProcessSnapshot, readReports } from '../diagnostics/process-report.js';
import { diagnose, type Finding, isInSameNamespace, type Snapshot } from './diagnosis.js';
import { type JobsSnapshot, readJobRuns } from './job-runs.js';

/** The queue of a key as the scanner last read it. Times are in milliseconds by the monotonic clock. */
export interface CachedQueue extends LockInfo {
  /** The time since which the first holder is known to have held the key. */
  readonly heldSince: number;
  readonly readAt: number;
}

/**
 * The minimum time between two scans. It is shorter than the poll interval, so a single page gets new data each time.
 */
const MIN_SCAN_INTERVAL_MS = 1_500;
/** The backend is reported as unavailable if it has not responded for this long. */
const BACKEND_TIMEOUT_MS = 2_000;
/**
 * How long a scan waits for the list of keys before it continues with the queues. Listing can be slow, because on Redis
 * it scans the whole database.
 */
const LIST_WAIT_MS = 1_000;
const MAX_KEYS = 20_000;
const MIN_LIST_INTERVAL_MS = 5_000;
/** The dashboard counts as open for this long after a request. This is longer than the longest poll interval. */
const VIEWER_TIMEOUT_MS = 30_000;
/**
 * The interval between two listings is at least this factor times the duration of the last listing. Listing 20,000 keys
 * is expensive, so the process and the backend spend at most 1 % of their time on it.
 */
const LIST_INTERVAL_FACTOR = 100;
/** The number of keys that are listed before the scanner yields to the event loop. A batch takes a few milliseconds. */
const KEY_BATCH_SIZE = 500;
/** The number of queues that are read before the scanner yields to the event loop. */
const QUEUE_BATCH_SIZE = 10;
/** The maximum number of visible keys (see `markVisible`) that a scan reads in addition to all contended keys. */
const VISIBLE_KEYS_PER_SCAN = 50;
/**
 * The number of keys that a scan reads in addition to the contended and visible keys. Successive scans go through all
 * keys in round-robin order.
 */
const OTHER_KEYS_PER_SCAN = 100;
/** How long snapshots are retained. This period covers two reports of each process. */
const HISTORY_MS = 7_000;

/**
 * Reads the state of one lock service from the backend, and diagnoses its problems. The scanner has no timer: it scans
 * only on request, and all viewers of the dashboard share the result.
 */
export class LockScanner {
  findings: readonly Finding[] = [];
  /** Called after each scan, when `findings` has been updated. */
  onScanCompleted = (): void => undefined;
  /** The locked keys. The list is sorted, so a prefix filter can use binary search. */
  keys: readonly string[] = [];
  /** Whether the backend has more than `MAX_KEYS` keys, so that `keys` is incomplete. */
  isTruncated = false;
  /** The cached queues, by key. */
  readonly queues = new Map<string, CachedQueue>();
  /** The most recent snapshots, oldest first. */
  private readonly history: Snapshot[] = [];
  private readonly visibleKeys = new Set<string>();
  private processes: readonly ProcessSnapshot[] = [];
  private jobs: JobsSnapshot = { runs: [], skips: [] };
  private scanInProgress: Promise<void> | undefined;
  private lastScanEndedAt = -Infinity;
  /**
   * The backend reads of a scan. If they outlast the scan, the next scan waits for them instead of starting new ones.
   */
  private readInProgress: Promise<void> | undefined;
  private lastError: string | undefined;
  private lastResponseAt = 0;
  private nextListingAt = 0;
  private lastViewedAt = -Infinity;
  private listingInProgress: Promise<void> | undefined;
  /** The index in `keys` at which the next scan continues its round-robin pass. */
  private cursor = 0;

  constructor(
    readonly name: string,
    readonly locks: LockManager,
  ) {}

  get snapshot(): Snapshot {
    return this.history.at(-1) ?? this.createSnapshot();
  }

  /** Forces the next `refresh` to start a scan, so that a viewer sees a change that was just made. */
  invalidate(): void {
    this.lastScanEndedAt = -Infinity;
  }

  /**
   * Gives keys priority in the next scan, because a page shows them. If more than `VISIBLE_KEYS_PER_SCAN` keys are
   * marked, the most recently read keys do not get priority.
   */
  markVisible(keys: readonly string[]): void {
    for (const key of keys) this.visibleKeys.add(key);
  }

  /**
   * Refreshes the data for a request from the page, and always reads the selected key again. Backend errors do not
   * cause a rejection.
   */
  async refreshForViewer(selectedKey: string | undefined): Promise<void> {
    this.lastViewedAt = performance.now();
    await this.refresh();
    // Ignore errors, because a link may contain an invalid key. The page then says that the holder is not known.
    if (selectedKey !== undefined) await waitAtMost(this.readQueue(selectedKey).catch(() => undefined));
  }

  /**
   * Starts a scan unless the last one is recent, and waits for the scan in progress. Without viewers, a scan does not
   * list the keys, so it finds contended keys only through the process reports.
   */
  async refresh(): Promise<void> {
    if (this.scanInProgress === undefined && performance.now() - this.lastScanEndedAt >= MIN_SCAN_INTERVAL_MS) {
      this.scanInProgress = this.scan().finally(() => (this.scanInProgress = undefined));
    }
    await this.scanInProgress;
  }

  private async scan(): Promise<void> {
    this.readInProgress ??= this.readAll()
      .then(
        () => (this.lastError = undefined),
        (error: Error) => (this.lastError = error.message),
      )
      .then(() => (this.readInProgress = undefined));
    await waitAtMost(this.readInProgress);
    const snapshot = this.createSnapshot();
    this.findings = diagnose(snapshot, this.history);
    this.history.push(snapshot);
    while (snapshot.at - this.history[0]!.at > HISTORY_MS) this.history.shift();
    this.lastScanEndedAt = performance.now();
    this.onScanCompleted();
  }

  private createSnapshot(): Snapshot {
    const now = performance.now();
    const hasTimedOut = this.readInProgress !== undefined && now - this.lastResponseAt >= BACKEND_TIMEOUT_MS;
    const contended = [...this.queues.values()].filter(({ waiters }) => waiters.length > 0);
    return {
      at: now,
      backend: this.locks.backend.name,
      backendError: this.lastError ?? (hasTimedOut ? `no response within ${BACKEND_TIMEOUT_MS} ms` : undefined),
      processes: this.processes,
      ...this.jobs,
      // Calculate the durations as of the time when each queue was read. If the backend is unavailable, the cached
      // queue is outdated, and the holder may have changed.
      queues: contended.map(({ key, holders, waiters, heldSince, readAt }) => ({
        key,
        owner: holders[0]?.owner,
        isReserved: holders[0]?.reservation !== undefined,
        heldMs: readAt - heldSince,
        waiters: waiters.length,
        waitingMs: Math.max(0, Date.now() - (now - readAt) - (waiters[0]!.since ?? Date.now())),
      })),
    };
  }

  private async readAll(): Promise<void> {
    const processes = await readReports(this.locks.backend.records, {
      includeOtherNamespaces: true,
      // A slow backend must not count as unavailable only because the whole listing takes longer than the timeout.
      onProgress: () => (this.lastResponseAt = performance.now()),
    });
    this.lastResponseAt = performance.now();
    const getSortKey = ({ owner }: ProcessSnapshot): string => `${owner.host} ${owner.pid}`;
    // Sort the processes, so that the text of a finding does not change with the order of the reports.
    this.processes = processes.toSorted((a, b) => (getSortKey(a) < getSortKey(b) ? -1 : 1));
    const hasViewers = performance.now() - this.lastViewedAt < VIEWER_TIMEOUT_MS;
    if (hasViewers && performance.now() >= this.nextListingAt) {
      this.listingInProgress ??= this.listKeys().finally(() => (this.listingInProgress = undefined));
      await waitAtMost(this.listingInProgress, LIST_WAIT_MS);
    }
    const keysToRead = [...this.selectKeysToRead()];
    for (let from = 0; from < keysToRead.length; from += QUEUE_BATCH_SIZE) {
      await Promise.all(keysToRead.slice(from, from + QUEUE_BATCH_SIZE).map((key) => this.readQueue(key)));
      await nextTurn();
    }
    if (!hasViewers) for (const [key, { waiters }] of this.queues) if (waiters.length === 0) this.queues.delete(key);
  }

  private async listKeys(): Promise<void> {
    const startedAt = performance.now();
    const foundKeys = new Set<string>();
    const sorted: string[] = [];
    this.isTruncated = false;
    for await (const key of this.locks.list()) {
      if (foundKeys.has(key)) continue;
      this.isTruncated = foundKeys.size === MAX_KEYS;
      if (this.isTruncated) break;
      foundKeys.add(key);
      if (sorted.push(key) % KEY_BATCH_SIZE !== 0) continue;
      // Sort after each batch, which only merges the new keys into the sorted ones. Sorting all keys at the end would
      // block the event loop for too long.
      sorted.sort();
      await nextTurn();
    }
    this.lastResponseAt = performance.now();
    this.keys = sorted.toSorted();
    // Drop the cached queues of keys that are no longer listed. Keep contended queues, because every scan reads them,
    // even if their keys are beyond the `MAX_KEYS` limit.
    for (const [key, { waiters }] of this.queues)
      if (waiters.length === 0 && !foundKeys.has(key)) this.queues.delete(key);
    const durationMs = this.lastResponseAt - startedAt;
    this.nextListingAt = this.lastResponseAt + Math.max(MIN_LIST_INTERVAL_MS, LIST_INTERVAL_FACTOR * durationMs);
    this.jobs = await readJobRuns(this.locks.backend);
  }

  /** Returns the keys to read in this scan: the contended keys, the visible keys, and the next round-robin batch. */
  private selectKeysToRead(): ReadonlySet<string> {
    const { keys, processes, queues, snapshot, visibleKeys } = this;
    const reportedWaiters = processes.filter(isInSameNamespace).flatMap(({ waiting }) => waiting);
    const contended = [...reportedWaiters, ...snapshot.queues].map(({ key }) => key);
    const getReadTime = (key: string): number => queues.get(key)?.readAt ?? 0;
    const visible = [...visibleKeys]
      .toSorted((a, b) => getReadTime(a) - getReadTime(b))
      .slice(0, VISIBLE_KEYS_PER_SCAN);
    visibleKeys.clear();
    if (this.cursor >= keys.length) this.cursor = 0;
    const otherKeys = keys.slice(this.cursor, (this.cursor += OTHER_KEYS_PER_SCAN));
    return new Set([...contended, ...visible, ...otherKeys]);
  }

  private async readQueue(key: string): Promise<void> {
    const info = await this.locks.inspect(key);
    const now = performance.now();
    this.lastResponseAt = now;
    this.queues.set(key, { ...info, heldSince: estimateHeldSince(info, this.queues.get(key), now), readAt: now });
  }
}

/**
 * Returns the time since which the first holder is known to have held the key. The creation time of its claim is used
 * only if there is no sign that the claim had to wait: the key has no cached queue and no waiters. For any other new
 * holder, the result is `now`.
 */
function estimateHeldSince(
  { holders: [holder], waiters }: LockInfo,
  previous: CachedQueue | undefined,
  now: number,
): number {
  if (holder === undefined) return now;
  if (previous?.holders[0]?.claim === holder.claim) return previous.heldSince;
  const isNewAndUncontended = previous === undefined && waiters.length === 0 && holder.since !== undefined;
  return isNewAndUncontended ? now - Math.max(0, Date.now() - holder.since) : now;
}

/** Waits until the promise settles or `timeoutMs` has passed. A timeout is not an error. */
async function waitAtMost(promise: Promise<unknown>, timeoutMs = BACKEND_TIMEOUT_MS): Promise<void> {
  let timer: NodeJS.Timeout | undefined;
  const timeout = new Promise((resolve) => (timer = setTimeout(resolve, timeoutMs)));
  await Promise.race([promise, timeout]).finally(() => clearTimeout(timer));
}
