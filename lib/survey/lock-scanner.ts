import { setImmediate as nextTurn } from 'node:timers/promises';
import { INTERNAL_KEY_PREFIX } from '../core/keys.js';
import type { LockManager } from '../core/lock-manager.js';
import { type ProcessSnapshot, readReports } from '../diagnostics/process-report.js';
import { type CachedQueue, toCachedQueue, toQueueSnapshot } from './cached-queue.js';
import { diagnose } from './diagnosis.js';
import { findGaps, findUnreportedHolds, isNamespaceInDoubt } from './gaps.js';
import { type JobsSnapshot, readJobRuns } from './job-runs.js';
import { PeriodicRead } from './periodic-read.js';
import { isInSameNamespace, isSilent, type Refusals, sumRefusals } from './report-queries.js';
import type { ProcessIdentity, Snapshot } from './snapshot.interface.js';
import type { Finding, Gap } from './survey.interface.js';

/**
 * The minimum time between two scans. It is shorter than the poll interval, so a single page gets new data each time.
 */
const MIN_SCAN_INTERVAL_MS = 1_500;
/** The backend is reported as unavailable if it has not responded for this long. */
const BACKEND_TIMEOUT_MS = 2_000;
/**
 * How long a scan waits for the lists of keys and jobs before it continues with the queues. Listing can be slow,
 * because on Redis it scans the whole database.
 */
const LIST_WAIT_MS = 1_000;
/** `scanEverything` leaves the keys unread that it has not reached after this time. */
const FULL_SCAN_TIMEOUT_MS = 30_000;
const MAX_KEYS = 20_000;
/** The dashboard counts as open for this long after a request. This is longer than the longest poll interval. */
const VIEWER_TIMEOUT_MS = 30_000;
/** Listing 20,000 keys is expensive, so the process and the backend spend at most 1 % of their time on it. */
const KEY_INTERVAL_FACTOR = 100;
/** The jobs are listed more often, because no report says that a job is in trouble. */
const JOB_INTERVAL_FACTOR = 5;
/** The number of keys that are listed before the scanner yields to the event loop. A batch takes a few milliseconds. */
const KEY_BATCH_SIZE = 500;
/** The number of queues that are read before the scanner yields to the event loop. */
const QUEUE_BATCH_SIZE = 10;
const FULL_SCAN_BATCH_SIZE = 50;
/** In addition to all contended keys, a scan reads at most this many suspect keys (see `findSuspectKeys`). */
const SUSPECT_KEYS_PER_SCAN = 200;
/** The maximum number of visible keys (see `markVisible`) that a scan reads. */
const VISIBLE_KEYS_PER_SCAN = 50;
/** The number of other keys that a scan reads: first the new ones, and then all keys in round-robin order. */
const OTHER_KEYS_PER_SCAN = 100;
/** How many keys of holders without a report are read in each scan, to notice when that gap has closed. */
const UNREPORTED_KEYS_PER_SCAN = 10;
/** How long snapshots are retained. This period covers two reports of each process. */
const HISTORY_MS = 7_000;

interface ScannerOptions {
  /** Returns the identity of this process, if it is a replica of the application. */
  readonly self?: () => ProcessIdentity | undefined;
  /** Whether the scanner runs outside of the application, so that its namespace may be wrong. */
  readonly mayUseWrongNamespace?: boolean;
  /** Only the keys that start with this prefix are listed. */
  readonly prefix?: string | undefined;
}

/**
 * Reads the state of one lock service from the backend, and diagnoses its problems. The scanner has no timer: it scans
 * only on request, and all viewers of the dashboard share the result.
 */
export class LockScanner {
  findings: readonly Finding[] = [];
  /** What the last scan could not look at. */
  gaps: readonly Gap[] = [{ kind: 'unread-keys', sentence: 'Nothing has been read yet.' }];
  /** Whether the last scan found nothing at all, which may be due to a wrong namespace. */
  isNamespaceInDoubt = false;
  /** The most urgent finding about each key. */
  findingsByKey: ReadonlyMap<string, Finding> = new Map();
  refusalsByKey: ReadonlyMap<string, Refusals> = new Map();
  /** Called after each scan, when `findings` has been updated. */
  onScanCompleted = (): void => undefined;
  /** The locked keys. The list is sorted, so a prefix filter can use binary search. */
  keys: readonly string[] = [];
  /** Whether the backend has more keys than were listed, so that `keys` is incomplete. */
  isTruncated = false;
  /** The cached queues, by key. */
  readonly queues = new Map<string, CachedQueue>();
  /** The most recent snapshots, oldest first. */
  private readonly history: Snapshot[] = [];
  private readonly visibleKeys = new Set<string>();
  private readonly listing = new PeriodicRead(() => this.listKeys(), KEY_INTERVAL_FACTOR);
  private readonly jobListing = new PeriodicRead(() => this.listJobs(), JOB_INTERVAL_FACTOR);
  private processes: readonly ProcessSnapshot[] = [];
  private unreadableReportCount = 0;
  private jobs: JobsSnapshot = { jobs: [], skips: [], unreadableJobCount: 0 };
  private suspectKeys: ReadonlySet<string> = new Set();
  private unreportedKeys: readonly string[] = [];
  private scanInProgress: Promise<void> | undefined;
  private lastScanEndedAt = -Infinity;
  /**
   * The backend reads of a scan. If they outlast the scan, the next scan waits for them instead of starting new ones.
   */
  private readInProgress: Promise<void> | undefined;
  private lastError: string | undefined;
  private lastResponseAt = 0;
  private lastViewedAt = -Infinity;
  /** The index in `keys` at which the next scan continues its round-robin pass. */
  private cursor = 0;

  constructor(
    readonly name: string,
    readonly locks: LockManager,
    private readonly options: ScannerOptions = {},
  ) {}

  get snapshot(): Snapshot {
    return this.history.at(-1) ?? this.createSnapshot();
  }

  /** Forces the next `refresh` to start a scan, so that a viewer sees a change that was just made. */
  invalidate(): void {
    this.lastScanEndedAt = -Infinity;
    this.jobListing.makeDue();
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
   * Starts a scan unless the last one is recent, and waits for the scan in progress. Without viewers, a scan lists
   * neither keys nor jobs, so it finds keys in trouble only through the process reports.
   */
  async refresh(): Promise<void> {
    if (this.scanInProgress === undefined && performance.now() - this.lastScanEndedAt >= MIN_SCAN_INTERVAL_MS) {
      this.scanInProgress = this.scan().finally(() => (this.scanInProgress = undefined));
    }
    await this.scanInProgress;
  }

  /** Lists the keys and the jobs, and reads all queues. Unlike `refresh`, it waits for a slow backend. */
  async scanEverything(latestEnd = Infinity): Promise<void> {
    const deadline = Math.min(latestEnd, performance.now() + FULL_SCAN_TIMEOUT_MS);
    await this.runAndRecordError(async () => {
      await this.readProcesses();
      // A slow listing must leave time for the queues.
      const listWaitMs = Math.max(0, 0.75 * (deadline - performance.now()));
      await waitAtMost(Promise.all([this.listing.runIfDue(), this.jobListing.runIfDue()]), listWaitMs);
      await this.readQueues([...this.selectUrgentKeys(Infinity), ...this.keys], FULL_SCAN_BATCH_SIZE, deadline);
    });
    this.diagnose();
  }

  /** Reads the reports, the keys that may be in trouble, and `otherKeys`. It waits for a slow backend. */
  async scanSuspects(otherKeys: readonly string[] = []): Promise<void> {
    await this.runAndRecordError(async () => {
      await this.readProcesses();
      await this.readQueues([...otherKeys, ...this.selectUrgentKeys(Infinity)], FULL_SCAN_BATCH_SIZE);
    });
    this.diagnose();
  }

  private async scan(): Promise<void> {
    this.readInProgress ??= this.runAndRecordError(() => this.readNextBatch()).finally(
      () => (this.readInProgress = undefined),
    );
    await waitAtMost(this.readInProgress);
    this.diagnose();
  }

  private async runAndRecordError(read: () => Promise<void>): Promise<void> {
    await read().then(
      () => (this.lastError = undefined),
      (error: Error) => (this.lastError = error.message),
    );
  }

  private diagnose(): void {
    const { history, isTruncated, jobListing, keys, listing, queues, unreadableReportCount } = this;
    const snapshot = this.createSnapshot();
    // After a break between two scans, a finding with the same ID may be about a new incident.
    const earlierFindings = snapshot.at - this.snapshot.at < VIEWER_TIMEOUT_MS ? this.findings : [];
    const sinceById = new Map(earlierFindings.map(({ id, since }) => [id, since]));
    this.findings = diagnose(snapshot, history).map((finding) => ({
      ...finding,
      since: Math.min(finding.since, sinceById.get(finding.id) ?? Infinity),
    }));
    this.findingsByKey = new Map(
      this.findings.toReversed().flatMap((finding) => finding.keys.map((key) => [key, finding] as const)),
    );
    this.unreportedKeys = findUnreportedHolds(queues.values(), snapshot.processes);
    const unreadSuspects = [...this.suspectKeys].filter(
      (key) => snapshot.at - (queues.get(key)?.readAt ?? -Infinity) > VIEWER_TIMEOUT_MS,
    );
    const coverage = {
      listing,
      jobListing,
      keyCount: keys.length,
      isTruncated,
      unreadKeyCount: new Set([...unreadSuspects, ...keys.filter((key) => !queues.has(key))]).size,
      unreadableReportCount,
      unreportedKeys: this.unreportedKeys,
      mayUseWrongNamespace: this.options.mayUseWrongNamespace ?? false,
    };
    this.gaps = findGaps(snapshot, this.findings, coverage);
    this.isNamespaceInDoubt = isNamespaceInDoubt(snapshot, coverage);
    history.push(snapshot);
    while (snapshot.at - history[0]!.at > HISTORY_MS) history.shift();
    this.lastScanEndedAt = performance.now();
    this.onScanCompleted();
  }

  private createSnapshot(): Snapshot {
    const at = performance.now();
    const hasTimedOut = this.readInProgress !== undefined && at - this.lastResponseAt >= BACKEND_TIMEOUT_MS;
    return {
      at,
      now: Date.now(),
      backend: this.locks.backend.name,
      backendError: this.lastError ?? (hasTimedOut ? `no response within ${BACKEND_TIMEOUT_MS} ms` : undefined),
      self: this.options.self?.(),
      processes: this.processes,
      ...this.jobs,
      queues: [...this.queues.values()]
        .filter((queue) => this.isDiagnosed(queue))
        .map((queue) => toQueueSnapshot(queue, at)),
    };
  }

  /** Returns whether the diagnosis looks at a queue. */
  private isDiagnosed({ key, waiters }: CachedQueue): boolean {
    return waiters.length > 0 || this.suspectKeys.has(key);
  }

  private async readNextBatch(): Promise<void> {
    await this.readProcesses();
    const hasViewers = performance.now() - this.lastViewedAt < VIEWER_TIMEOUT_MS;
    if (hasViewers) await waitAtMost(Promise.all([this.listing.runIfDue(), this.jobListing.runIfDue()]), LIST_WAIT_MS);
    const urgentKeys = this.selectUrgentKeys(SUSPECT_KEYS_PER_SCAN);
    await this.readQueues(hasViewers ? [...urgentKeys, ...this.selectOtherKeys()] : urgentKeys, QUEUE_BATCH_SIZE);
    if (!hasViewers)
      for (const queue of this.queues.values()) if (!this.isDiagnosed(queue)) this.queues.delete(queue.key);
  }

  private async readProcesses(): Promise<void> {
    let unreadableCount = 0;
    const processes = await readReports(this.locks.backend.records, {
      includeOtherNamespaces: true,
      // A slow backend must not count as unavailable only because the whole listing takes longer than the timeout.
      onProgress: () => (this.lastResponseAt = performance.now()),
      onUnreadable: () => (unreadableCount += 1),
    });
    this.lastResponseAt = performance.now();
    const getSortKey = ({ owner }: ProcessSnapshot): string => `${owner.host} ${owner.pid}`;
    // Sort the processes, so that the text of a finding does not change with the order of the reports.
    this.processes = processes.toSorted((a, b) => (getSortKey(a) < getSortKey(b) ? -1 : 1));
    this.unreadableReportCount = unreadableCount;
    this.refusalsByKey = sumRefusals(processes);
  }

  private async listJobs(): Promise<void> {
    this.jobs = await readJobRuns(this.locks.backend);
  }

  private async listKeys(): Promise<void> {
    const foundKeys = new Set<string>();
    const sorted: string[] = [];
    let isTruncated = false;
    for await (const key of this.locks.list({ prefix: this.options.prefix ?? '' })) {
      if (foundKeys.has(key)) continue;
      isTruncated = foundKeys.size === MAX_KEYS;
      if (isTruncated) break;
      foundKeys.add(key);
      if (sorted.push(key) % KEY_BATCH_SIZE !== 0) continue;
      // Sort after each batch, which only merges the new keys into the sorted ones. Sorting all keys at the end would
      // block the event loop for too long.
      sorted.sort();
      await nextTurn();
    }
    this.lastResponseAt = performance.now();
    this.keys = sorted.toSorted();
    this.isTruncated = isTruncated;
    // Drop the cached queues of keys that are no longer listed. Keep the watched queues, because every scan reads them,
    // even if their keys are beyond the `MAX_KEYS` limit.
    for (const queue of this.queues.values())
      if (!foundKeys.has(queue.key) && !this.isDiagnosed(queue)) this.queues.delete(queue.key);
  }

  /** Returns the contended keys, and up to `maxSuspects` suspect keys. */
  private selectUrgentKeys(maxSuspects: number): readonly string[] {
    const peers = this.processes.filter(isInSameNamespace);
    const contended = [
      ...peers.flatMap(({ waiting }) => waiting),
      ...this.snapshot.queues.filter(({ waiters }) => waiters > 0),
    ]
      .map(({ key }) => key)
      .filter(isPublicKey);
    this.suspectKeys = this.findSuspectKeys(peers);
    const unreported = this.unreportedKeys.slice(0, UNREPORTED_KEYS_PER_SCAN);
    return [...contended, ...this.selectLeastRecentlyRead(this.suspectKeys, maxSuspects), ...unreported];
  }

  /** Returns the keys that make a job skip, that a silent process held, or that were refused. */
  private findSuspectKeys(peers: readonly ProcessSnapshot[]): ReadonlySet<string> {
    return new Set(
      [
        ...this.jobs.skips.map(({ job }) => job),
        ...peers.filter(isSilent).flatMap(({ holding }) => holding.map(({ key }) => key)),
        ...this.refusalsByKey.keys(),
      ].filter(isPublicKey),
    );
  }

  /** Returns the visible keys, and the next batch of the other keys. */
  private selectOtherKeys(): readonly string[] {
    const { keys, queues, visibleKeys } = this;
    const visible = this.selectLeastRecentlyRead(visibleKeys, VISIBLE_KEYS_PER_SCAN);
    visibleKeys.clear();
    const newKeys = keys.filter((key) => !queues.has(key)).slice(0, OTHER_KEYS_PER_SCAN);
    if (this.cursor >= keys.length) this.cursor = 0;
    const knownKeys = keys.slice(this.cursor, (this.cursor += OTHER_KEYS_PER_SCAN - newKeys.length));
    return [...visible, ...newKeys, ...knownKeys];
  }

  private selectLeastRecentlyRead(keys: ReadonlySet<string>, count: number): readonly string[] {
    const getReadTime = (key: string): number => this.queues.get(key)?.readAt ?? 0;
    return [...keys].toSorted((a, b) => getReadTime(a) - getReadTime(b)).slice(0, count);
  }

  private async readQueues(keys: readonly string[], batchSize: number, deadline = Infinity): Promise<void> {
    const distinctKeys = [...new Set(keys)];
    for (let from = 0; from < distinctKeys.length && performance.now() < deadline; from += batchSize) {
      await Promise.all(distinctKeys.slice(from, from + batchSize).map((key) => this.readQueue(key)));
      await nextTurn();
    }
  }

  private async readQueue(key: string): Promise<void> {
    const info = await this.locks.inspect(key);
    this.lastResponseAt = performance.now();
    this.queues.set(key, toCachedQueue(info, this.queues.get(key), this.lastResponseAt));
  }
}

/** The reports may name internal keys, such as those of ticks, which `inspect` refuses. */
function isPublicKey(key: string): boolean {
  return !key.startsWith(INTERNAL_KEY_PREFIX);
}

/** Waits until the promise settles or `timeoutMs` has passed. A timeout is not an error. */
export async function waitAtMost(promise: Promise<unknown>, timeoutMs = BACKEND_TIMEOUT_MS): Promise<void> {
  let timer: NodeJS.Timeout | undefined;
  const timeout = new Promise((resolve) => (timer = setTimeout(resolve, timeoutMs)));
  await Promise.race([promise, timeout]).finally(() => clearTimeout(timer));
}
