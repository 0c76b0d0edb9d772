import { setImmediate as nextTurn } from 'node:timers/promises';
import { INTERNAL_KEY_PREFIX } from '../../../core/api/keys.js';
import type { ProcessInfo } from '../../../core/api/process-info.js';
import type { LockManager } from '../../../core/lock-manager.js';
import { systemClock } from '../../../utils/clock.js';
import { waitWithTimeout } from '../../../utils/wait-with-timeout.js';
import { type ProcessSnapshot, readReports } from '../reports/process-report.js';
import { type CachedQueue, isFree, toCachedQueue, toQueueSnapshot } from './cached-queue.js';
import { diagnose } from './diagnosis.js';
import { findGaps, findUnconfirmedProcesses, findUnreportedHolds, isNamespaceInDoubt } from './gaps.js';
import { type JobsSnapshot, readJobRuns } from './job-runs.js';
import { findByPrefix, type KeyList, readKeyList } from './key-list.js';
import { LockProbe } from './lock-probe.js';
import { PeriodicRead } from './periodic-read.js';
import { isInSameNamespace, isLivePeer, isSilent } from './report-queries.js';
import type { Snapshot } from './snapshot.interface.js';
import { type Refusals, sumOperations, sumRefusals } from './sum-operations.js';
import type { Finding, Gap } from './survey.interface.js';

/**
 * The minimum time between two scans. It is shorter than the poll interval, so a single page gets new data each time.
 */
const MIN_SCAN_INTERVAL_MS = 1_500;
/** The backend is reported as unavailable if it has not responded for this long. */
const BACKEND_TIMEOUT_MS = 2_000;
/**
 * How long a scan for a page waits for the lists before it continues with the queues. Listing can be
 * slow, because on Redis it scans the whole database.
 */
const PAGE_WAIT_MS = 1_000;
/** The number of keys that a page shows. */
export const PAGE_SIZE = 50;
/** After a break of this length between two scans, nothing from before it is trusted. */
const BREAK_MS = 30_000;
/** Listing 20,000 keys is expensive, so the process and the backend spend at most 1 % of their time on it. */
const KEY_INTERVAL_FACTOR = 100;
/** The jobs are listed more often, because no report says that a job is in trouble. */
const JOB_INTERVAL_FACTOR = 5;
/** The number of queues that are read before the scanner yields to the event loop. */
const QUEUE_BATCH_SIZE = 20;
/** How long snapshots are retained. This period covers two reports of each process. */
const HISTORY_MS = 7_000;

interface ScannerOptions {
  /** This process, if it is a replica of the application. The command line has none. */
  readonly replica?: {
    /** Returns the description of the process, if the other namespaces are to be compared with it. */
    getProcessInfo(): ProcessInfo | undefined;
    /** Returns the report of the process if the backend has not accepted it. */
    getUnsentReport(): ProcessSnapshot | undefined;
  };
  /** Only the keys that start with this prefix are listed. */
  readonly prefix?: string | undefined;
}

/** What a scan reads besides the reports, and the queues of the keys that they name. */
export interface ScanRequest {
  /** Whether somebody waits for a verdict, which needs a probe. */
  readonly needsVerdict: boolean;
  /** The keys and the jobs are listed if this is set. The scan then also reads the queues of one page of keys. */
  readonly page?: { readonly prefixes: readonly string[]; readonly size: number } | undefined;
  readonly keys?: readonly string[];
  /** How long to wait for the lists, and again for the probe. */
  readonly waitMs: number;
  /** When to stop reading queues, by `performance.now()`. */
  readonly deadline?: number;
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
  keyList: KeyList = { keys: [], isTruncated: false };
  /** The listed keys, except those that were free when their queue was last read. */
  lockedKeys: readonly string[] = [];
  /** The reports as they were last read. */
  processes: readonly ProcessSnapshot[] = [];
  /** The cached queues, by key. */
  readonly queues = new Map<string, CachedQueue>();
  /** The most recent snapshots, oldest first. */
  private history: readonly Snapshot[] = [];
  private readonly probe: LockProbe;
  private readonly listing = new PeriodicRead(() => this.listKeys(), KEY_INTERVAL_FACTOR);
  private readonly jobListing = new PeriodicRead(() => this.listJobs(), JOB_INTERVAL_FACTOR);
  /** The filters of the pages that have asked since the start of the last scan. */
  private readonly viewedPrefixes = new Set<string>();
  /** When the reports and the jobs were last read, by `performance.now()`. */
  private processesReadAt = performance.now();
  private jobsReadAt = performance.now();
  private unreadableReportCount = 0;
  private jobs: JobsSnapshot = { jobs: [], skips: [], unreadableJobCount: 0 };
  private suspectKeys: ReadonlySet<string> = new Set();
  private scanInProgress: Promise<void> | undefined;
  private lastScan = { endedAt: -Infinity, needsVerdict: false };
  /**
   * The backend reads of a scan. If they outlast the scan, the next scan waits for them instead of starting new ones.
   */
  private readInProgress: Promise<void> | undefined;
  private lastError: string | undefined;
  private lastResponseAt = 0;

  constructor(
    readonly name: string,
    readonly locks: LockManager,
    private readonly options: ScannerOptions = {},
  ) {
    this.probe = new LockProbe(locks);
  }

  get snapshot(): Snapshot {
    return this.history.at(-1) ?? this.createSnapshot(false);
  }

  /** Returns the age of data that was read at this time, or undefined if the backend answers, so that it is live. */
  getStaleMs(readAt = this.processesReadAt): number | undefined {
    return this.snapshot.backendError === undefined ? undefined : Math.round(performance.now() - readAt);
  }

  /** Works like `getStaleMs`, for the jobs. Their listing can also fail alone. */
  getJobsStaleMs(): number | undefined {
    const hasFailed = this.jobListing.error !== undefined;
    return hasFailed ? Math.round(performance.now() - this.jobsReadAt) : this.getStaleMs(this.jobsReadAt);
  }

  /** Forces the next `refresh` to start a scan, so that a viewer sees a change that was just made. */
  invalidate(): void {
    this.lastScan = { ...this.lastScan, endedAt: -Infinity };
    this.jobListing.makeDue();
  }

  /**
   * Refreshes the data for a request from the page, and always reads the selected key again. Backend errors do not
   * cause a rejection.
   */
  async refreshForViewer(prefix: string, selectedKey: string | undefined): Promise<void> {
    this.viewedPrefixes.add(prefix);
    await this.refresh();
    // The last scan may have been one for the log, which has no probe.
    if (!this.lastScan.needsVerdict) await this.refresh();
    // Ignore errors, because a link may contain an invalid key. The page then says that the holder is not known.
    if (selectedKey !== undefined) {
      const read = this.readQueue(selectedKey).catch(() => undefined);
      await waitWithTimeout(systemClock, BACKEND_TIMEOUT_MS, read);
    }
  }

  /**
   * Starts a scan unless the last one is recent, and waits for the scan in progress. Without viewers, a scan makes no
   * probe, and lists neither keys nor jobs.
   */
  async refresh(): Promise<void> {
    const { endedAt, needsVerdict } = this.lastScan;
    const isDue =
      performance.now() - endedAt >= MIN_SCAN_INTERVAL_MS || (this.viewedPrefixes.size > 0 && !needsVerdict);
    if (isDue) this.scanInProgress ??= this.scanBriefly().finally(() => (this.scanInProgress = undefined));
    await this.scanInProgress;
  }

  /** Scans once. Unlike `refresh`, it waits for a slow backend. */
  async scan(request: ScanRequest): Promise<void> {
    await this.read(request);
    this.diagnose(request.needsVerdict);
  }

  private async scanBriefly(): Promise<void> {
    const prefixes = [...this.viewedPrefixes];
    const needsVerdict = prefixes.length > 0;
    const page = needsVerdict ? { prefixes, size: PAGE_SIZE } : undefined;
    this.viewedPrefixes.clear();
    this.readInProgress ??= this.read({ needsVerdict, page, waitMs: PAGE_WAIT_MS }).finally(
      () => (this.readInProgress = undefined),
    );
    await waitWithTimeout(systemClock, BACKEND_TIMEOUT_MS, this.readInProgress);
    this.diagnose(needsVerdict);
  }

  private async read({ deadline = Infinity, keys = [], needsVerdict, page, waitMs }: ScanRequest): Promise<void> {
    try {
      await this.readProcesses();
      const lists = page === undefined ? [] : [this.listing.runIfDue(), this.jobListing.runIfDue()];
      await waitWithTimeout(systemClock, waitMs, Promise.all(lists));
      this.suspectKeys = this.findSuspectKeys();
      const { keys: listedKeys } = this.keyList;
      const pageKeys = page?.prefixes.flatMap((prefix) => findByPrefix(listedKeys, prefix).slice(0, page.size)) ?? [];
      // With many viewers, the pages take turns, so that the cost of a scan does not grow with their number.
      const dueKeys = this.sortByReadTime(pageKeys).slice(0, page?.size);
      await this.readQueues([...keys, ...this.suspectKeys, ...dueKeys], deadline);
      this.lastError = undefined;
      // The probe comes last, because a backend may send requests together, and a refused write would fail the reads.
      if (needsVerdict)
        await waitWithTimeout(systemClock, Math.min(waitMs, deadline - performance.now()), this.probe.run());
    } catch (error) {
      this.lastError = error instanceof Error ? error.message : String(error);
    }
  }

  private diagnose(needsVerdict: boolean): void {
    const { jobListing, keyList, listing, queues, unreadableReportCount } = this;
    const previous = this.snapshot;
    for (const { key, readAt } of queues.values())
      if (performance.now() - readAt > BREAK_MS && !this.suspectKeys.has(key)) queues.delete(key);
    this.lockedKeys = keyList.keys.filter((key) => !isFree(queues.get(key)));
    const snapshot = this.createSnapshot(needsVerdict);
    const history = this.history.filter(({ at }) => snapshot.at - at <= HISTORY_MS);
    const recent = this.history.filter(({ at }) => snapshot.at - at < BREAK_MS);
    // After a break between two scans, a finding with the same ID may be about a new incident.
    const earlierFindings = snapshot.at - previous.at < BREAK_MS ? this.findings : [];
    const sinceById = new Map(earlierFindings.map(({ id, since }) => [id, since]));
    this.findings = diagnose(snapshot).map((finding) => ({
      ...finding,
      since: Math.min(finding.since, sinceById.get(finding.id) ?? Infinity),
    }));
    this.findingsByKey = new Map(
      this.findings.toReversed().flatMap((finding) => finding.keys.map((key) => [key, finding] as const)),
    );
    const isUnread = (key: string): boolean => snapshot.at - (queues.get(key)?.readAt ?? -Infinity) > BREAK_MS;
    const coverage = {
      listing,
      jobListing,
      probe: needsVerdict ? this.probe : undefined,
      unconfirmedProcesses: needsVerdict ? findUnconfirmedProcesses(snapshot, recent) : [],
      keyCount: keyList.keys.length,
      unreadKeyCount: [...this.suspectKeys].filter(isUnread).length,
      unreadableReportCount,
      unreportedKeys: findUnreportedHolds(queues.values(), snapshot.processes),
      isOutsideOfApplication: this.options.replica === undefined,
    };
    this.gaps = findGaps(snapshot, this.findings, coverage);
    this.isNamespaceInDoubt = isNamespaceInDoubt(snapshot, coverage);
    this.history = [...history, snapshot];
    this.lastScan = { endedAt: performance.now(), needsVerdict };
    this.onScanCompleted();
  }

  private createSnapshot(needsVerdict: boolean): Snapshot {
    const { replica } = this.options;
    const at = performance.now();
    const hasTimedOut = this.readInProgress !== undefined && at - this.lastResponseAt >= BACKEND_TIMEOUT_MS;
    const failure = needsVerdict ? this.probe.failure : undefined;
    const backendError = this.lastError ?? (hasTimedOut ? `no response within ${BACKEND_TIMEOUT_MS} ms` : undefined);
    const unsent = replica?.getUnsentReport();
    const unreadMs = backendError === undefined ? 0 : Math.round(at - this.processesReadAt);
    const stored = this.processes
      .filter(({ id }) => id !== unsent?.id)
      .map((report) => ({ ...report, ageMs: report.ageMs + unreadMs }));
    const processes = unsent ? [unsent, ...stored] : stored;
    return {
      at,
      now: Date.now(),
      backend: this.locks.backend.name,
      backendError,
      unreadMs,
      // Outside of the application, a missing permission says nothing about the replicas.
      probeError: failure?.isConfigError && replica === undefined ? undefined : failure?.message,
      self: replica?.getProcessInfo(),
      processes,
      operations: sumOperations(processes),
      ...this.jobs,
      queues: [...this.queues.values()]
        .filter(({ key, waiters }) => waiters.length > 0 || this.suspectKeys.has(key))
        .map((queue) => toQueueSnapshot(queue, at)),
    };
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
    const getSortKey = ({ process: processInfo }: ProcessSnapshot): string => `${processInfo.host} ${processInfo.pid}`;
    // Sort the processes, so that the text of a finding does not change with the order of the reports.
    this.processes = processes.toSorted((a, b) => (getSortKey(a) < getSortKey(b) ? -1 : 1));
    this.processesReadAt = performance.now();
    this.unreadableReportCount = unreadableCount;
    this.refusalsByKey = sumRefusals(sumOperations(processes));
  }

  private async listJobs(): Promise<void> {
    this.jobs = await readJobRuns(this.locks.backend);
    this.jobsReadAt = performance.now();
  }

  private async listKeys(): Promise<void> {
    this.keyList = await readKeyList(this.locks.list({ prefix: this.options.prefix ?? '' }));
    this.lastResponseAt = performance.now();
  }

  /** Returns the keys that callers wait for or were refused, that make a job skip, or that a silent process held. */
  private findSuspectKeys(): ReadonlySet<string> {
    const peers = this.processes.filter(isInSameNamespace);
    const entries = [
      ...peers.filter(isLivePeer).flatMap(({ waiting }) => waiting),
      ...[...this.queues.values()].filter(({ waiters }) => waiters.length > 0),
      ...peers.filter(isSilent).flatMap(({ holding }) => holding),
      ...peers.flatMap(({ examples }) => examples.filter(({ isSkip }) => isSkip)),
    ];
    const keys = [...entries.map(({ key }) => key), ...this.jobs.skips.map(({ job }) => job)];
    // The reports may name internal keys, such as those of ticks, which `inspect` refuses.
    return new Set([...keys, ...this.refusalsByKey.keys()].filter((key) => !key.startsWith(INTERNAL_KEY_PREFIX)));
  }

  /** Returns the distinct keys, the least recently read first. */
  private sortByReadTime(keys: readonly string[]): readonly string[] {
    const getReadTime = (key: string): number => this.queues.get(key)?.readAt ?? 0;
    return [...new Set(keys)].toSorted((a, b) => getReadTime(a) - getReadTime(b));
  }

  private async readQueues(keys: readonly string[], deadline: number): Promise<void> {
    const distinctKeys = [...new Set(keys)];
    for (let from = 0; from < distinctKeys.length && performance.now() < deadline; from += QUEUE_BATCH_SIZE) {
      await Promise.all(distinctKeys.slice(from, from + QUEUE_BATCH_SIZE).map((key) => this.readQueue(key)));
      await nextTurn();
    }
  }

  private async readQueue(key: string): Promise<void> {
    const info = await this.locks.inspect(key);
    this.lastResponseAt = performance.now();
    this.queues.set(key, toCachedQueue(info, this.queues.get(key), this.lastResponseAt));
  }
}
