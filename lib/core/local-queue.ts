import type { CallChain } from './lock-context.js';
import type { Timer } from './utils/timer-heap.js';
import { asLockError } from '../errors/lock-backend.error.js';
import { isForced } from '../errors/lock-lost.error.js';
import { LockNotAcquiredError } from '../errors/lock-not-acquired.error.js';
import { isLockError, type LockError } from '../errors/lock.error.js';
import { KeyCaller, KeyClaim } from './local-claim.js';
import { KeyHolders } from './local-holders.js';
import type { KeyLock } from './single-lock-handle.js';
import type { Defaults, LockRequest } from './options.js';
import { NoAnswerError } from './backend-call.js';
import type { Runtime } from './runtime.js';
import { countHolders } from './lock-mode.js';
import { SharingSet } from './sharing-set.js';

/** How long a granted claim goes to further callers of its process, in milliseconds, because other processes may wait. */
const OWN_CALLERS_MS = 50;
/** How long this process asks for no further claim after a grant that contradicts one of its claims, in milliseconds. */
const CONTRADICTED_MS = 100;

/**
 * The callers of this process that want one key. `asking` are those whose claims ask the backend. The others wait in
 * memory, in order of arrival.
 *
 * So most callers need no request of their own:
 * - Callers that share the key join the claim of the first of them.
 * - An exclusive claim is handed to the next caller without a request, up to `maxLocalHandOffs` times.
 * - Both for a short time after the grant. Then the next caller joins the back of the queue of the backend, so that other
 *   processes get their turn.
 * - Callers with a limit need a claim each. As many are sent together as can expect to be granted.
 *
 * With `maxLocalHandOffs: 0` every caller has a claim, and the queue of the backend orders all callers of all processes.
 */
export class KeyQueue {
  readonly holders: KeyHolders;
  private readonly asking = new SharingSet<KeyCaller>();
  private readonly waiting = new SharingSet<KeyCaller>();
  /** How many claims of this process are not gone. */
  private claims = 0;
  /** The claim that was granted last. Callers join no older one, because a crowd may hold thousands. */
  private latest: KeyClaim | undefined = undefined;
  private isServing = false;
  /** Rings when `CONTRADICTED_MS` is over. */
  private contradicted: Timer | undefined = undefined;

  constructor(
    private readonly runtime: Runtime,
    private readonly defaults: Defaults,
    readonly key: string,
    private readonly queues: Map<string, KeyQueue>,
  ) {
    queues.set(key, this);
    this.holders = new KeyHolders(runtime, key, this);
  }

  /** Returns how many callers wait in memory behind a claim: behind the first that waits, or behind the first holder. */
  callersBehind(id: string): number {
    const last = this.asking.first?.claim ?? this.holders.claims.first;
    return last?.terms.id === id ? this.waiting.size : 0;
  }

  get size(): number {
    return this.asking.size + this.waiting.size;
  }

  /** The callers that wait for the key, in order of arrival. */
  callers(): readonly KeyCaller[] {
    return [...this.asking, ...this.waiting];
  }

  /** Acquires the key for a caller. `callChain`: what its code holds already. */
  join(
    request: LockRequest,
    callChain: CallChain | undefined,
    resolve: (lock: KeyLock) => void,
    reject: (reason: unknown) => void,
  ): void {
    const caller = new KeyCaller(this.runtime, request, resolve, reject);
    caller.callChain = callChain;
    this.admit(caller);
    const { claim } = caller;
    // Most callers have the lock before their `waitMs` can be over: when the first attempt is answered.
    const isAnsweredFirst = request.signal === undefined && claim !== undefined && request.waitMs > claim.timeoutMs;
    if (!isAnsweredFirst || this.runtime.turns !== undefined) this.limitWait(caller);
  }

  private limitWait(caller: KeyCaller): void {
    caller.limitWait(
      (reason) => this.reject(caller, reason, true),
      (isOver) => this.timeUp(caller, isOver),
    );
  }

  /** Rejects callers that have no lock yet, each with an error of its own. Default: all. */
  rejectAll(why: (caller: KeyCaller) => unknown, callers = this.callers()): void {
    // First all leave, so that no claim passes to a caller that is rejected next.
    for (const caller of callers) this.waiting.delete(caller);
    // From the back, because a claim that leaves makes room for those behind it.
    for (const caller of callers.toReversed()) this.reject(caller, why(caller));
  }

  /** Lets all claims ask the backend now. If it answers none of them, it is silent. */
  askAgain(): void {
    for (const { claim } of [...this.asking]) claim?.hurry();
    for (const { lease } of this.holders.claims) lease.confirm();
  }

  private admit(caller: KeyCaller): void {
    const { asking, defaults, holders, waiting } = this;
    const ahead = holders.claims.size + asking.size + waiting.size;
    if (ahead === 0) {
      this.ask(caller);
      return;
    }
    const claim = waiting.size === 0 ? this.joinable(caller) : undefined;
    if (claim !== undefined) holders.give(claim, caller);
    else if (caller.isLate) {
      // The claims of this process may exclude the caller. Then the backend need not be asked.
      if (holders.claims.admits(caller.maxHolders)) this.ask(caller);
      else this.reject(caller, this.unavailable(caller, { ahead }));
    } else if (asking.size + waiting.size >= defaults.maxWaiters) {
      const advice = `maxWaiters (${defaults.maxWaiters}) callers of this process already wait for it. Retry later.`;
      this.reject(caller, this.unavailable(caller, { ahead, advice }));
    } else {
      waiting.add(caller);
      this.serve();
      if (!caller.isSettled && caller.claim === undefined) this.announce(caller, ahead);
    }
  }

  private ask(caller: KeyCaller): void {
    const { key, runtime } = this;
    const { leaseMs, maxHolders, owner, operation } = caller.request;
    const terms = { id: runtime.random.id(), key, leaseMs, maxHolders, operation, owner };
    let claim: KeyClaim;
    try {
      claim = new KeyClaim(runtime, terms, caller.isLate, this);
    } catch (error) {
      this.reject(caller, this.backendError(error));
      return;
    }
    this.claims += 1;
    runtime.unfinished.begin();
    this.assign(claim, caller);
    claim.ask();
  }

  private assign(claim: KeyClaim, caller: KeyCaller): void {
    claim.caller = caller;
    caller.claim = claim;
    this.asking.add(caller);
  }

  private unassign(claim: KeyClaim, caller: KeyCaller): void {
    claim.caller = undefined;
    caller.claim = undefined;
    this.asking.delete(caller);
  }

  /**
   * `waitMs` of a caller is over. Its claim asks once more, and that attempt withdraws it if it is not granted, unless
   * another caller of this process can use its place. A caller without a claim waits until the claim before it has asked
   * once more. `isOver`: the answer has not come in time.
   */
  private timeUp(caller: KeyCaller, isOver: boolean): void {
    const { claim, isLate } = caller;
    // A caller behind a holder of this process waits for no answer.
    const deciding = claim ?? (this.holders.claims.size === 0 ? this.asking.first?.claim : undefined);
    if (!isLate) {
      caller.isLate = true;
      caller.answersBefore = this.runtime.answers;
      claim?.hurry(this.heirOf(caller) === undefined);
    } else if (claim === undefined && deciding?.failure === undefined) {
      // Not at once, so that one answer decides for all whose time was up within a moment.
      deciding?.hurry();
    }
    if (isOver || deciding === undefined) this.reject(caller, this.rejectionReason(caller, deciding, isOver));
  }

  /**
   * Returns why a caller does not get the key now: other callers hold it, or there is trouble with the backend. The two
   * are never confused, because only the first one says that the lock works. A backend that answers others is not in
   * trouble.
   */
  private rejectionReason(caller: KeyCaller, deciding: KeyClaim | undefined, isOver: boolean): LockError {
    if (deciding?.failure !== undefined) return this.backendError(deciding.failure);
    const { backend, answers } = this.runtime;
    const isSilent = isOver && deciding?.isAttempting === true && answers === caller.answersBefore;
    const wasAnswered = deciding === undefined || deciding.position !== undefined;
    if (wasAnswered && !isSilent) return this.unavailable(caller);
    return this.backendError(new NoAnswerError(backend.name, caller.waitedMs));
  }

  private backendError(error: unknown): LockError {
    return asLockError(error, { key: this.key, backend: this.runtime.backend.name });
  }

  private unavailable(
    caller: KeyCaller,
    facts: { ahead?: number; reason?: 'forced'; advice?: string } = {},
  ): LockError {
    const ahead = caller.claim?.position?.ahead ?? caller.ahead ?? this.holders.claims.size;
    return new LockNotAcquiredError(this.key, { waitedMs: caller.waitedMs, ahead, ...facts });
  }

  private reject(caller: KeyCaller, reason: unknown, isAborted = false): void {
    const { events } = this.runtime;
    const { request, waitedMs } = caller;
    this.waiting.delete(caller);
    this.passOn(caller);
    caller.reject(reason);
    if (events.observed) {
      const subject = { key: this.key, operation: request.operation, waitedMs };
      if (!isAborted && isLockError(reason)) events.emit({ type: 'acquire-failed', error: reason, ...subject });
      else events.emit({ type: 'aborted', ...subject });
    }
    this.serve();
  }

  /** Gives the claim of a caller that no longer waits to the next caller that can use its place, or withdraws it. */
  private passOn(caller: KeyCaller): void {
    const { claim } = caller;
    if (claim === undefined) return;
    this.unassign(claim, caller);
    const heir = claim.isWanted && !claim.isLast ? this.heirOf(caller) : undefined;
    if (heir === undefined) claim.leave();
    else {
      this.waiting.delete(heir);
      this.assign(claim, heir);
    }
  }

  private heirOf({ request }: KeyCaller): KeyCaller | undefined {
    const next = this.waiting.first;
    return next !== undefined && !next.isLate && haveSameTerms(next.request, request) ? next : undefined;
  }

  private announce(caller: KeyCaller, ahead: number): void {
    const { events } = this.runtime;
    if (caller.ahead !== undefined) return;
    caller.ahead = ahead;
    if (events.observed) events.emit({ type: 'queued', key: this.key, operation: caller.request.operation, ahead });
  }

  gone(): void {
    this.claims -= 1;
    this.runtime.unfinished.end();
    this.serve();
  }

  /** A claim was granted, refused or lost, or an attempt of it failed. */
  changed(claim: KeyClaim): void {
    const { caller } = claim;
    if (claim.loss !== undefined) this.holders.lost(claim, claim.loss);
    else if (caller === undefined) return;
    else if (claim.state === 'held') this.granted(claim, caller);
    else this.notGranted(claim, caller);
    if (caller?.isSettled === false) this.limitWait(caller);
  }

  private granted(claim: KeyClaim, caller: KeyCaller): void {
    const { claims } = this.holders;
    this.unassign(claim, caller);
    if (claims.admits(claim.maxHolders)) {
      claim.handOffs = claim.ordinal;
      claims.add(claim);
      this.latest = claim;
      this.holders.give(claim, caller, claim.grantedAt);
    } else {
      // The caller would start beside a body that has lost its lock. It asks again once that body has ended. If the backend
      // cannot have all held claims beside this one, their renewals tell which it has lost.
      const held = [...claims].filter(({ state }) => state === 'held');
      if (countHolders([...held, claim]) <= held.length) for (const { lease } of held) lease.doubt();
      // A backend that goes on to contradict itself must not keep the event loop busy.
      const { clock, timers } = this.runtime;
      timers.cancel(this.contradicted);
      this.contradicted = timers.set(clock.now() + CONTRADICTED_MS, true, () => this.serve());
      if (!caller.isLate) {
        this.waiting.add(caller);
        this.announce(caller, claims.size);
      }
      claim.leave();
      if (caller.isLate) this.reject(caller, this.unavailable(caller));
    }
    if (this.waiting.size > 0) this.serve();
  }

  private notGranted({ failure, isLast, isWanted, position }: KeyClaim, caller: KeyCaller): void {
    if (failure === undefined) {
      const goesOn = isWanted && !caller.isLate;
      if (goesOn && position !== undefined) this.announce(caller, position.ahead);
      // Other callers hold the key. That decides also for those who waited in memory for this answer, unless the claim leaves
      // and their mode is another one, which may share the key with the holders.
      const isRefused = ({ isLate, maxHolders }: KeyCaller): boolean =>
        isLate && (goesOn || maxHolders === 1 || maxHolders === caller.maxHolders);
      const others = [...this.waiting].filter(isRefused);
      this.rejectAll((each) => this.unavailable(each), goesOn ? others : [caller, ...others]);
    } else if (isWanted) {
      if (position !== undefined) this.announce(caller, position.ahead);
    } else if (isForced(failure)) {
      this.reject(caller, this.unavailable(caller, { reason: 'forced' }));
    } else {
      // The error of a last attempt is for its own caller alone.
      const isShared = !isLast && this.defaults.maxLocalHandOffs > 0;
      const others = [...this.waiting].filter(({ request }) => isShared && haveSameTerms(request, caller.request));
      this.rejectAll(() => this.backendError(failure), [caller, ...others]);
    }
  }

  /**
   * Serves the callers that wait in memory, as far as possible now. It is a loop and no recursion, because a backend in
   * memory answers at once, and each answer serves the next caller of a crowd.
   */
  serve(): void {
    if (this.isServing) return;
    this.isServing = true;
    try {
      while (this.waiting.size > 0 && this.serveNext());
    } finally {
      this.isServing = false;
    }
    const isEmpty = this.claims + this.waiting.size + this.holders.claims.size === 0;
    if (!isEmpty) return;
    if (this.contradicted !== undefined) this.runtime.timers.cancel(this.contradicted);
    if (this.queues.get(this.key) === this) this.queues.delete(this.key);
  }

  /** Returns whether the caller behind the next one may be served as well. */
  private serveNext(): boolean {
    const { asking, defaults, holders, waiting } = this;
    const next = waiting.first;
    if (next === undefined || holders.isOverrun(next)) return false;
    const claim = this.joinable(next);
    if (claim !== undefined) {
      waiting.delete(next);
      holders.give(claim, next);
      return true;
    }
    if (holders.claims.size > 0 && this.contradicted?.ring !== undefined) return false;
    // The answer to another claim decides for a caller whose time is up.
    if (next.isLate && asking.size > 0) return false;
    if (defaults.maxLocalHandOffs > 0 && !this.mayAsk(next)) return false;
    waiting.delete(next);
    this.ask(next);
    return true;
  }

  /** Returns whether the next caller needs a claim of its own now. */
  private mayAsk(next: KeyCaller): boolean {
    const { asking, holders } = this;
    const { claims } = holders;
    const { maxHolders } = next;
    const isAdmitted = claims.admits(maxHolders, asking.size) && asking.admits(maxHolders, claims.size);
    if (this.willBeGranted) {
      // One claim is enough for all. Once the first is granted, callers with a limit send as many as fit.
      return isAdmitted && claims.size > 0 && maxHolders !== Infinity && asking.first?.claim?.position === undefined;
    }
    const holder = claims.first;
    if (isAdmitted || holder === undefined || !this.canHandOver(holder, next)) return true;
    holder.handOffsEnd ??= this.runtime.timers.set(holder.grantedAt + OWN_CALLERS_MS, false, () => this.serve());
    return false;
  }

  /** Returns the shared claim of this process that the caller may join, unless others came before it. */
  private joinable({ request }: KeyCaller): KeyClaim | undefined {
    if (request.maxHolders !== Infinity || this.defaults.maxLocalHandOffs === 0 || this.willBeGranted) return undefined;
    const claim = this.latest;
    const fits = claim?.maxHolders === Infinity && request.leaseMs <= claim.terms.leaseMs;
    return fits && this.isForOwnCallers(claim) && claim.lease.isSound ? claim : undefined;
  }

  /**
   * Returns whether a claim can pass from one caller to another. Only an exclusive one does. Those of a shared claim hold
   * it together: a caller that got it from another one would have a smaller fencing token than holders that came before.
   */
  private canHandOver(claim: KeyClaim, { request }: KeyCaller): boolean {
    const { maxLocalHandOffs } = this.defaults;
    if (claim.maxHolders > 1 || !haveSameTerms(claim.terms, request) || claim.handOffs >= maxLocalHandOffs)
      return false;
    // The callers of a process that shuts down have little time left, and the others get the key for good afterwards.
    return this.runtime.stage === 'draining' || this.isForOwnCallers(claim);
  }

  private isForOwnCallers({ grantedAt }: KeyClaim): boolean {
    return this.runtime.clock.now() < grantedAt + OWN_CALLERS_MS;
  }

  private get willBeGranted(): boolean {
    for (const { claim } of this.asking) if (claim?.isLast === false) return true;
    return false;
  }

  /** Removes and returns the next caller if the claim can be handed to it. */
  takeNextFor(claim: KeyClaim): KeyCaller | undefined {
    const next = this.waiting.size === 0 ? undefined : this.waiting.first;
    if (next === undefined || this.willBeGranted || !this.canHandOver(claim, next) || !claim.lease.isSound)
      return undefined;
    this.waiting.delete(next);
    return next;
  }
}

/** A claim can pass only to a caller with the same terms. */
function haveSameTerms(a: Pick<LockRequest, 'leaseMs' | 'maxHolders'>, b: LockRequest): boolean {
  return a.maxHolders === b.maxHolders && a.leaseMs === b.leaseMs;
}
