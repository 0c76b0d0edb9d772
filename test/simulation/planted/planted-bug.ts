import { type Family } from '../families/family.js';

/** A mistake that is put into the code on purpose, to prove that an oracle notices it. */
export interface PlantedBug {
  readonly name: string;
  /** Name of the oracle that notices it. */
  readonly caughtBy: string;
  /** Whether no other oracle notices it. */
  readonly byNoOther?: boolean;
  /**
   * First seed to simulate. Set if the first 50 seeds do not show the bug to its oracle, if they are slow, or if other
   * oracles notice it earlier. Default: 1.
   */
  readonly firstSeed?: number;
  /** The family to simulate. It may contain the bug. */
  readonly family: Family;
  /** Puts the bug into the core or the backend. Returns a function that removes it. */
  readonly plant?: () => () => void;
}

type Method = (this: never, ...args: never[]) => unknown;

/** Replaces a method by the one that `make` returns for the original. Returns a function that restores the original. */
export function replaceMethod(of: object, name: string, make: (original: Method) => Method): () => void {
  const methods = of as Record<string, Method>;
  const original = methods[name];
  if (typeof original !== 'function') throw new Error(`there is no ${name} any more. Plant the bug elsewhere.`);
  methods[name] = make(original);
  return () => void (methods[name] = original);
}

/** Replaces a getter. Returns a function that restores the original. */
export function replaceGetter<T>(of: object, name: string, get: (this: T) => unknown): () => void {
  const original = Object.getOwnPropertyDescriptor(of, name);
  if (original?.get === undefined) throw new Error(`there is no ${name} any more. Plant the bug elsewhere.`);
  Object.defineProperty(of, name, { ...original, get });
  return () => void Object.defineProperty(of, name, original);
}
