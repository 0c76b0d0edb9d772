import { createHash } from 'node:crypto';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { REPORT_LIFETIME_MS } from '../core/backend.js';
import type { Verdict } from '../core/events.js';
import type { LockRequest } from '../core/options.js';
import { answerTo, pause, type Runtime } from '../core/runtime.js';
import type { OverlapTotals } from '../reports/process-report.js';
import { isPage, type LoggedCall, readPage, writePages } from './call-log.js';
import { KeyReplay } from './replay.js';

const ROUND_MS = 2_000;
/** After this time, the other processes have told of all calls that began before, unless they are paused. */
const TOLD_AFTER_MS = 2 * ROUND_MS;
/** A page is replaced after so many rounds. */
const KEPT_ROUNDS = 4;
/** Further calls of a round are not observed. So many fill about 30 pages. */
const MAX_CALLS_PER_ROUND = 4_000;
/** A replay waits no longer for a holder that hangs, because it remembers all calls meanwhile. */
const LONGEST_WAIT_MS = 300_000;
/** How many keys are replayed before the event loop can do other things. */
const KEYS_AT_A_TIME = 1_000;
/** Sites should be few. */
const MAX_SITES = 100;

type Totals = { -readonly [Name in keyof OverlapTotals]: OverlapTotals[Name] };

/**
 * Counts the overlaps of calls that run without their lock. A call only notes its beginning and its end in memory. Every two
 * seconds, the process publishes its calls, reads those of the others, and replays all of them. So the backend can do nothing
 * to a call. See docs/adr/0030-replay-the-calls-that-ran-without-a-lock.md.
 */
export class OverlapCounter {
  /** By site, since the start of the process. */
  readonly totals = new Map<string | undefined, Totals>();
  private readonly id: string;
  private count = 0;
  private countBeforeRound = 0;
  private round = 0;
  /** The calls of this process whose end is not published yet. */
  private unpublished: LoggedCall[] = [];
  /** How many pages each of the latest rounds has. */
  private readonly pageCounts = Array<number>(KEPT_ROUNDS).fill(0);
  /** The pages of the latest reading, and the calls of other processes that were running by then. */
  private pagesRead: ReadonlySet<string> = new Set();
  private readonly runningElsewhere = new Map<string, LoggedCall>();
  private readonly replays = new Map<string, KeyReplay>();
  private unjudged = 0;
  private isWorking = false;
  /** The requests of a round, until all have settled. A slow backend gets no further ones meanwhile. */
  private requests: Promise<unknown> | undefined;

  constructor(private readonly runtime: Runtime) {
    this.id = runtime.random.id();
  }

  /** Notes that a call begins. Returns how to note its end. */
  begin(key: string, { site, maxHolders, waitMs }: LockRequest): () => void {
    const { clock, detached } = this.runtime;
    const totals = this.totalsOf(site, waitMs);
    if (this.count - this.countBeforeRound >= MAX_CALLS_PER_ROUND) return () => void (totals.unobserved += 1);
    const begunAt = Math.round(clock.wall());
    const hash = createHash('sha1').update(key).digest('base64').slice(0, 8);
    const terms = { site, maxHolders, waitMs: Math.min(waitMs, LONGEST_WAIT_MS) };
    const call = { number: (this.count += 1), hash, begunAt, endedAt: begunAt, isRunning: true, ...terms };
    this.unpublished.push(call);
    this.unjudged += 1;
    this.replayOf(hash).add(call, (verdict) => this.judged(key, call, totals, verdict));
    if (!this.isWorking) void detached(() => this.work());
    return () => {
      call.endedAt = Math.max(begunAt, Math.round(clock.wall()));
      call.isRunning = false;
    };
  }

  /** Tells the others of the last calls, and judges them by what is known. `close` of the lock service waits for that. */
  end(): void {
    if (this.unjudged === 0) return;
    const unfinished = this.runtime.unfinished.begin();
    void this.exchange()
      .then(() => this.replay(Infinity))
      .finally(() => unfinished.end());
  }

  private async work(): Promise<void> {
    const { runtime } = this;
    this.isWorking = true;
    while (this.unjudged + this.unpublished.length > 0 || this.pageCounts.some((count) => count > 0)) {
      await pause(runtime, ROUND_MS);
      if (runtime.stage === 'drained' || runtime.stage === 'closed') break;
      const toldUntil = runtime.clock.wall() - TOLD_AFTER_MS;
      await this.exchange();
      await this.replay(toldUntil);
    }
    this.runningElsewhere.clear();
    this.replays.clear();
    this.isWorking = false;
  }

  /** Never rejects, and ends within a round. If it fails, only the overlaps with other processes are missed. */
  private async exchange(): Promise<void> {
    const requests = (this.requests ??= Promise.allSettled([this.publish(), this.read()]).finally(
      () => (this.requests = undefined),
    ));
    await answerTo(this.runtime, () => requests, ROUND_MS).catch(() => undefined);
  }

  private async publish(): Promise<void> {
    const { backend, clock } = this.runtime;
    const now = Math.round(clock.wall());
    const calls = this.unpublished;
    this.countBeforeRound = this.count;
    this.unpublished = calls.filter(({ isRunning }) => isRunning);
    for (const call of this.unpublished) call.endedAt = now;
    const pages = writePages({ process: this.id, round: (this.round += 1), calls }, now);
    const slot = this.round % KEPT_ROUNDS;
    // Deletes the pages of the earlier round that no new one replaces.
    const length = Math.max(pages.length, this.pageCounts[slot]!);
    this.pageCounts[slot] = pages.length;
    await Promise.all(
      Array.from({ length }, (_, index) => backend.publish?.(`${this.id}-${slot}-${index}`, pages[index])),
    );
  }

  private async read(): Promise<void> {
    const stored = (await this.runtime.backend.reports?.()) ?? [];
    const here = stored.filter(
      ({ ageMs, place, report }) => place === undefined && ageMs < REPORT_LIFETIME_MS && isPage(report),
    );
    const before = this.pagesRead;
    this.pagesRead = new Set(here.map(({ report }) => report));
    const pages = [...this.pagesRead].filter((text) => !before.has(text)).map(readPage);
    for (const { process, calls } of pages.toSorted((a, b) => a.round - b.round)) {
      if (process !== this.id) for (const call of calls) this.learn(`${process} ${call.number}`, call);
    }
  }

  private learn(name: string, call: LoggedCall): void {
    const known = this.runningElsewhere.get(name);
    if (known === undefined) this.replayOf(call.hash).add(call);
    else Object.assign(known, call);
    if (call.isRunning) this.runningElsewhere.set(name, known ?? call);
    else this.runningElsewhere.delete(name);
  }

  private async replay(until: number): Promise<void> {
    for (const [name, call] of this.runningElsewhere) {
      // Its process has crashed, or the page with its end got lost.
      call.isRunning = call.endedAt > until - KEPT_ROUNDS * ROUND_MS;
      if (!call.isRunning) this.runningElsewhere.delete(name);
    }
    for (const [index, [hash, replay]] of [...this.replays].entries()) {
      if (!replay.advance(until)) this.replays.delete(hash);
      if (index % KEYS_AT_A_TIME === KEYS_AT_A_TIME - 1) await nextTurn();
    }
  }

  private judged(key: string, call: LoggedCall, totals: Totals, verdict: Verdict): void {
    const { events } = this.runtime;
    const { overlaps, wouldBeRefused, wouldWaitMs } = verdict;
    this.unjudged -= 1;
    totals.calls += 1;
    totals.overlapped += Number(overlaps.length > 0);
    totals.waited += Number(wouldWaitMs > 0 && !wouldBeRefused);
    totals.refused += Number(wouldBeRefused);
    if (!wouldBeRefused) totals.longestWaitMs = Math.max(totals.longestWaitMs, wouldWaitMs);
    for (const other of new Set(overlaps.map(({ site = '' }) => site))) {
      totals.partners = { ...totals.partners, [other]: (totals.partners[other] ?? 0) + 1 };
    }
    if (events.observed)
      events.emit({ type: 'unenforced', key, site: call.site, ranMs: call.endedAt - call.begunAt, ...verdict });
  }

  private totalsOf(site: string | undefined, waitMs: number): Totals {
    const known = this.totals.get(site);
    if (known !== undefined) return known;
    const counts = { calls: 0, unobserved: 0, overlapped: 0, waited: 0, refused: 0, longestWaitMs: 0, partners: {} };
    const totals = { site, waitMs: Math.min(waitMs, LONGEST_WAIT_MS), ...counts };
    if (this.totals.size < MAX_SITES) this.totals.set(site, totals);
    return totals;
  }

  private replayOf(hash: string): KeyReplay {
    const replay = this.replays.get(hash) ?? new KeyReplay();
    this.replays.set(hash, replay);
    return replay;
  }
}
