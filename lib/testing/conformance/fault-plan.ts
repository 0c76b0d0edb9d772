/** A call that a fault can affect. `'notify'` is a notification, which the backend sends to a claim. */
export type FaultyMethod = 'attempt' | 'renew' | 'withdraw' | 'inspect' | 'evict' | 'notify';

/** One call through a {@link FaultyBackend}. */
export interface FaultyCall {
  readonly method: FaultyMethod;
  readonly key: string;
  /** The id of the claim; empty for `inspect`. */
  readonly id: string;
}

/**
 * What happens to a call.
 *
 * - `'fail'`: it is not executed, and rejects.
 * - `'lose-reply'`: it is executed, and rejects.
 * - `'no-reply'`: it is executed, and never settles.
 * - `'hang'`: it is not executed, and never settles.
 * - `'duplicate'`: it is executed twice, and returns the first answer.
 * - `{ delayMs }`: it is executed after this delay.
 * - `{ replyDelayMs }`: it is executed at once, and its answer comes after this delay.
 *
 * A notification can be delayed or duplicated, too. Every other fault drops it.
 */
export type Fault =
  | 'fail'
  | 'lose-reply'
  | 'no-reply'
  | 'hang'
  | 'duplicate'
  | { readonly delayMs: number }
  | { readonly replyDelayMs: number };

/** Returns the fault for a call, or undefined for none. Called once for each call, in the order of the calls. */
export type FaultPlan = (call: FaultyCall) => Fault | undefined;

/** Lets every call pass. */
export const noFaults: FaultPlan = () => undefined;

/** Returns a plan with the fault for every call of the given methods. */
export function always(methods: FaultyMethod | readonly FaultyMethod[], fault: Fault): FaultPlan {
  const affected = new Set([methods].flat());
  return ({ method }) => (affected.has(method) ? fault : undefined);
}

/** Returns a plan with the fault for the first `count` calls of the method. */
export function first(count: number, method: FaultyMethod, fault: Fault): FaultPlan {
  let left = count;
  return (call) => (call.method === method && --left >= 0 ? fault : undefined);
}

/** The probability of each fault for one call, from 0 to 1. Default for each: 0. */
export interface FaultRates {
  readonly fail?: number | undefined;
  readonly loseReply?: number | undefined;
  readonly duplicate?: number | undefined;
  readonly delay?: number | undefined;
  /** The longest delay in milliseconds. Default: 20. */
  readonly maxDelayMs?: number | undefined;
  /** The probability that a notification is dropped. Notifications have no other random faults. */
  readonly drop?: number | undefined;
}

/** Returns a plan with random faults, which are the same for the same seed and the same calls. */
export function randomFaults(seed: number, rates: FaultRates): FaultPlan {
  const { fail = 0, loseReply = 0, duplicate = 0, delay = 0, maxDelayMs = 20, drop = 0 } = rates;
  const chance = seededChance(seed);
  return ({ method }) => {
    let drawn = chance();
    const delayMs = Math.ceil(chance() * maxDelayMs);
    if (method === 'notify') return drawn < drop ? 'fail' : undefined;
    if ((drawn -= fail) < 0) return 'fail';
    if ((drawn -= loseReply) < 0) return 'lose-reply';
    if ((drawn -= duplicate) < 0) return 'duplicate';
    return drawn < delay ? { delayMs } : undefined;
  };
}

/**
 * Returns a generator of random numbers from 0 to less than 1. The numbers are the same for the same seed (mulberry32).
 */
export function seededChance(seed: number): () => number {
  let state = seed | 0;
  return () => {
    state = (state + 0x6d2b79f5) | 0;
    let mixed = Math.imul(state ^ (state >>> 15), 1 | state);
    mixed = (mixed + Math.imul(mixed ^ (mixed >>> 7), 61 | mixed)) ^ mixed;
    return ((mixed ^ (mixed >>> 14)) >>> 0) / 2 ** 32;
  };
}
