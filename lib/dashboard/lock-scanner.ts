import { setImmediate as nextTurn } from 'node:timers/promises';
import { INTERNALS } from '../core/internals.js';
import type { LockInfo } from '../core/inspection.js';
import type { LockManager } from '../core/lock-manager.js';
import { readReport } from '../diagnostics/process-report.js';
import { diagnose, type Finding, isHere, type SeenProcess, type Situation } from './diagnosis.js';
import { readRuns, type SeenRun, splitKeys } from './job-runs.js';

/** A queue as the survey saw it last. */
export interface KnownQueue extends LockInfo {
  /** Since when its first holder has been seen in front. By the monotonic clock, in milliseconds. */
  readonly heldSince: number;
  readonly readAt: number;
}

/** A single page finds new facts each time that it asks. */
const INTERVAL_MS = 1_500;
/** A backend that takes longer does not answer. */
const TIMEOUT_MS = 2_000;
/** On Redis, a list reads the whole database. If it takes longer, the queues are read meanwhile. */
const LIST_WAIT_MS = 1_000;
const MAX_KEYS = 20_000;
const LIST_INTERVAL_MS = 5_000;
/** Longer than any page waits before it asks again. */
const VIEWED_MS = 30_000;
/** A list of 20,000 keys is expensive. So the process and the backend are busy with it for at most 1 % of the time. */
const INTERVAL_PER_COST = 100;
/** How many keys are listed or read before the event loop can do other things, which takes a few milliseconds. */
const KEYS_AT_A_TIME = 500;
const QUEUES_AT_A_TIME = 10;
/** How many keys without known waiters are read in a round: of those that viewers see, and of all others in turn. */
const SEEN_PER_ROUND = 50;
const OTHERS_PER_ROUND = 100;
/** Two reports of each process. */
const PAST_MS = 7_000;

/** Reads the locks of one lock service, once for all viewers, and only while there are some. */
export class Survey {
  findings: readonly Finding[] = [];
  /** Called when the findings are new. */
  onRound = (): void => undefined;
  /** Up to MAX_KEYS, without those of jobs, from A to Z, so that a filter need not look at each. */
  keys: readonly string[] = [];
  isTruncated = false;
  /** The queues of the keys that were read. */
  readonly queues = new Map<string, KnownQueue>();
  /** The latest situations, in order. */
  private readonly past: Situation[] = [];
  private readonly wanted = new Set<string>();
  private processes: readonly SeenProcess[] = [];
  private runs: readonly SeenRun[] = [];
  private round: Promise<void> | undefined;
  private roundEndedAt = -Infinity;
  /** A round that takes long goes on, and the next one waits for it. */
  private work: Promise<void> | undefined;
  private failure: string | undefined;
  private answeredAt = 0;
  private listDueAt = 0;
  /** When a viewer asked last. */
  private viewedAt = -Infinity;
  /** The list that is under way. */
  private listing: Promise<void> | undefined;
  /** The keys before this one have been read in this turn. */
  private next = 0;

  constructor(
    readonly name: string,
    readonly locks: LockManager,
  ) {}

  get situation(): Situation {
    return this.past.at(-1) ?? this.look();
  }

  /** Lets the next viewer see what has changed just now. */
  expire(): void {
    this.roundEndedAt = -Infinity;
  }

  /** Reads keys in the next round, because a viewer sees them. If viewers see many, those that were read last must wait. */
  want(keys: readonly string[]): void {
    for (const key of keys) this.wanted.add(key);
  }

  /** Shows the locks to a viewer, the selected key as it is now. Never rejects. */
  async view(selected: string | undefined): Promise<void> {
    this.viewedAt = performance.now();
    await this.refresh();
    // A link may have a key that no lock can have. The page then says that its holder is not known.
    if (selected !== undefined) await endsInTime(this.readQueue(selected).catch(() => undefined));
  }

  /** Reads again if the latest round is over for a while. Without a viewer, it reads only what the reports name. */
  async refresh(): Promise<void> {
    if (this.round === undefined && performance.now() - this.roundEndedAt >= INTERVAL_MS) {
      this.round = this.read().finally(() => (this.round = undefined));
    }
    await this.round;
  }

  private async read(): Promise<void> {
    this.work ??= this.readAll()
      .then(
        () => (this.failure = undefined),
        (error: Error) => (this.failure = error.message),
      )
      .then(() => (this.work = undefined));
    await endsInTime(this.work);
    const situation = this.look();
    this.findings = diagnose(situation, this.past);
    this.past.push(situation);
    while (situation.at - this.past[0]!.at > PAST_MS) this.past.shift();
    this.roundEndedAt = performance.now();
    this.onRound();
  }

  private look(): Situation {
    const now = performance.now();
    const isSilent = this.work !== undefined && now - this.answeredAt >= TIMEOUT_MS;
    const contended = [...this.queues.values()].filter(({ waiters }) => waiters.length > 0);
    return {
      at: now,
      backend: this.locks.backend.name,
      problem: this.failure ?? (isSilent ? `no answer within ${TIMEOUT_MS} ms` : undefined),
      processes: this.processes,
      runs: this.runs,
      // As they were when they were read. While the backend is silent, it is not known who holds a key.
      queues: contended.map(({ key, holders, waiters, heldSince, readAt }) => ({
        key,
        owner: holders[0]?.owner,
        heldMs: readAt - heldSince,
        waiters: waiters.length,
        waitingMs: Math.max(0, Date.now() - (now - readAt) - (waiters[0]!.since ?? Date.now())),
      })),
    };
  }

  private async readAll(): Promise<void> {
    const stored = (await this.locks.backend.readReports?.()) ?? [];
    this.answeredAt = performance.now();
    const processes = stored.flatMap(({ report, ageMs, namespace: place }) => {
      const read = readReport(report);
      return read === undefined ? [] : [{ ...read, ageMs, place }];
    });
    const nameOf = ({ owner }: SeenProcess): string => `${owner.host} ${owner.pid}`;
    // Always in the same order, so that sentences do not change without a reason.
    this.processes = processes.toSorted((a, b) => (nameOf(a) < nameOf(b) ? -1 : 1));
    const isViewed = performance.now() - this.viewedAt < VIEWED_MS;
    if (isViewed && performance.now() >= this.listDueAt) {
      this.listing ??= this.list().finally(() => (this.listing = undefined));
      await endsInTime(this.listing, LIST_WAIT_MS);
    }
    const due = [...this.due()];
    for (let from = 0; from < due.length; from += QUEUES_AT_A_TIME) {
      await Promise.all(due.slice(from, from + QUEUES_AT_A_TIME).map((key) => this.readQueue(key)));
      await nextTurn();
    }
    if (!isViewed) for (const [key, { waiters }] of this.queues) if (waiters.length === 0) this.queues.delete(key);
  }

  private async list(): Promise<void> {
    const startedAt = performance.now();
    const found = new Set<string>();
    const sorted: string[] = [];
    this.isTruncated = false;
    for await (const key of this.locks.list()) {
      if (found.has(key)) continue;
      this.isTruncated = found.size === MAX_KEYS;
      if (this.isTruncated) break;
      found.add(key);
      if (sorted.push(key) % KEYS_AT_A_TIME !== 0) continue;
      // Sorting all at once would keep the process busy for too long. This merges the new keys with the sorted ones.
      sorted.sort();
      await nextTurn();
    }
    this.answeredAt = performance.now();
    const { ofJobs, others } = splitKeys(sorted.toSorted());
    this.keys = others;
    // Those with waiting callers are read in each round anyway, also if the list has no room for them.
    for (const [key, { waiters }] of this.queues) if (waiters.length === 0 && !found.has(key)) this.queues.delete(key);
    const tookMs = this.answeredAt - startedAt;
    this.listDueAt = this.answeredAt + Math.max(LIST_INTERVAL_MS, INTERVAL_PER_COST * tookMs);
    this.runs = await readRuns(this.locks[INTERNALS].runtime, ofJobs, this.runs);
  }

  /** Returns the keys that are read in this round: first those with waiting callers and those that viewers see. */
  private due(): ReadonlySet<string> {
    const { keys, processes, queues, situation, wanted } = this;
    const reported = processes.filter(isHere).flatMap(({ waiting }) => waiting);
    const contended = [...reported, ...situation.queues].map(({ key }) => key);
    const readAt = (key: string): number => queues.get(key)?.readAt ?? 0;
    const seen = [...wanted].toSorted((a, b) => readAt(a) - readAt(b)).slice(0, SEEN_PER_ROUND);
    wanted.clear();
    if (this.next >= keys.length) this.next = 0;
    const others = keys.slice(this.next, (this.next += OTHERS_PER_ROUND));
    return new Set([...contended, ...seen, ...others]);
  }

  private async readQueue(key: string): Promise<void> {
    const report = await this.locks.inspect(key);
    const now = performance.now();
    this.answeredAt = now;
    this.queues.set(key, { ...report, heldSince: heldSince(report, this.queues.get(key), now), readAt: now });
  }
}

/** Returns since when a claim is known to hold the key. One that may have waited before has held it since now. */
function heldSince({ holders: [holder], waiters }: LockInfo, before: KnownQueue | undefined, now: number): number {
  if (holder === undefined) return now;
  if (before?.holders[0]?.claim === holder.claim) return before.heldSince;
  const isFirst = before === undefined && waiters.length === 0 && holder.since !== undefined;
  return isFirst ? now - Math.max(0, Date.now() - holder.since) : now;
}

/** Waits for the work, but not for longer than `limitMs`. */
async function endsInTime(work: Promise<unknown>, limitMs = TIMEOUT_MS): Promise<void> {
  let timer: NodeJS.Timeout | undefined;
  const late = new Promise((resolve) => (timer = setTimeout(resolve, limitMs)));
  await Promise.race([work, late]).finally(() => clearTimeout(timer));
}
