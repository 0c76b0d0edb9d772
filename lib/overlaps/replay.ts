import type { Verdict } from '../core/events.js';

/** A call of any process that ran without its lock. Times are by the system clock of its process, in milliseconds. */
export interface Call {
  readonly site: string | undefined;
  readonly maxHolders: number;
  readonly waitMs: number;
  readonly begunAt: number;
  /** When it ended, or when it was last known to run. */
  endedAt: number;
  isRunning: boolean;
}

/** A call that hangs may meet any number of others. */
const MAX_OVERLAPS = 100;
/** How many calls of a key are compared with the next one. With more, a crowd would keep the event loop busy. */
const MAX_AT_ONCE = 100;

interface Replayed {
  readonly call: Call;
  readonly maxHolders: number;
  readonly met: Call[];
  /** Gets the verdict. undefined: the call is of another process, which judges it itself. */
  readonly judged: ((verdict: Verdict) => void) | undefined;
  /** When it would have got the lock, or would have given up. undefined: that depends on a call that still runs. */
  turn?: { readonly at: number; readonly isRefused: boolean };
}

/**
 * The calls of one key in order of their beginnings, as they ran, and as they would have run under the lock: in order of
 * arrival, each for as long as it really took. Every process replays the same calls, and judges its own.
 */
export class KeyReplay {
  /** Calls that were reported, while earlier ones may still be on their way. */
  private arriving: Replayed[] = [];
  /** Calls that may have run beside a later one. */
  private running: Replayed[] = [];
  /** Under the lock: the calls whose turn is not known yet, and those that may still hold it. */
  private readonly queue: Replayed[] = [];
  private holders: Replayed[] = [];
  private latestGrantAt = -Infinity;
  private unjudged: Replayed[] = [];
  private replayedUntil = -Infinity;

  add(call: Call, judged?: (verdict: Verdict) => void): void {
    this.arriving.push({ call, maxHolders: call.maxHolders, met: [], judged });
  }

  /** Replays the calls that began before this time. Returns whether it still has any that matter. */
  advance(until: number): boolean {
    const arrived = this.arriving.filter(({ call }) => call.begunAt < until);
    this.arriving = this.arriving.filter(({ call }) => call.begunAt >= until);
    for (const next of arrived.toSorted((a, b) => a.call.begunAt - b.call.begunAt)) {
      this.meet(next);
      // A call that was reported so late would get its turn after later ones, and would delay calls that it never met.
      const isPast = next.judged === undefined && !next.call.isRunning && next.call.endedAt < this.replayedUntil;
      if (!isPast) this.queue.push(next);
      if (next.judged !== undefined) this.unjudged.push(next);
    }
    this.replayedUntil = until;
    const undecided = this.queue.findIndex((next) => !this.serve(next));
    this.queue.splice(0, undecided === -1 ? Infinity : undecided);
    this.unjudged = this.unjudged.filter((each) => !judge(each, until));
    const mayHold = this.holders.some((holder) => holder.call.isRunning || releaseOf(holder) > until);
    const mayRun = this.running.some(({ call }) => call.isRunning || call.endedAt > until);
    return mayHold || mayRun || this.arriving.length + this.queue.length + this.unjudged.length > 0;
  }

  private meet(next: Replayed): void {
    this.running = this.running.filter(({ call }) => call.isRunning || call.endedAt > next.call.begunAt);
    if (!admits(this.running, next)) {
      for (const other of this.running) {
        if (Math.min(other.maxHolders, next.maxHolders) === Infinity) continue;
        if (other.met.length < MAX_OVERLAPS) other.met.push(next.call);
        if (next.met.length < MAX_OVERLAPS) next.met.push(other.call);
      }
    }
    if (this.running.push(next) > MAX_AT_ONCE) this.running.shift();
  }

  /** Finds the turn of the first call in the queue. Returns false if that is not known yet. */
  private serve(next: Replayed): boolean {
    const { begunAt, waitMs } = next.call;
    let at = Math.max(begunAt, this.latestGrantAt);
    this.holders = this.holders.filter((holder) => holder.call.isRunning || releaseOf(holder) > at);
    const holders = this.holders.toSorted((a, b) => releaseOf(b) - releaseOf(a)).slice(0, MAX_AT_ONCE);
    let isCertain = true;
    while (!admits(holders, next)) {
      const first = holders.pop()!;
      isCertain &&= !first.call.isRunning;
      at = Math.max(at, releaseOf(first));
    }
    if (at - begunAt > waitMs) next.turn = { at: begunAt + waitMs, isRefused: true };
    else if (isCertain) {
      next.turn = { at, isRefused: false };
      this.holders = [...holders, next];
      this.latestGrantAt = at;
    }
    return next.turn !== undefined;
  }
}

/** The rule of `sharing-rule.ts`, for calls that may not fit together themselves. */
function admits(others: readonly Replayed[], { maxHolders }: Replayed): boolean {
  const fits = (other: Replayed): boolean =>
    others.length < other.maxHolders && (other.maxHolders === Infinity) === (maxHolders === Infinity);
  return others.length < maxHolders && others.every(fits);
}

/** Returns when a holder would have released the lock; at the earliest, if it still runs. */
function releaseOf({ call, turn }: Replayed): number {
  return (turn?.at ?? call.begunAt) + call.endedAt - call.begunAt;
}

/** Gives the verdict if all is known that it depends on. Returns whether it did. */
function judge({ call, judged, met, turn }: Replayed, until: number): boolean {
  if (turn === undefined || call.isRunning || call.endedAt >= until) return false;
  const overlaps = met.map(({ site, begunAt, endedAt, isRunning }) => {
    return { site, ms: Math.min(isRunning ? Infinity : endedAt, call.endedAt) - Math.max(begunAt, call.begunAt) };
  });
  // The report of a call may come after that of a later one.
  judged?.({
    overlaps: overlaps.filter(({ ms }) => ms >= 0),
    wouldWaitMs: turn.at - call.begunAt,
    wouldBeRefused: turn.isRefused,
  });
  return true;
}
