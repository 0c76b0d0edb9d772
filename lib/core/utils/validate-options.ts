import { LockConfigError } from '../../errors/lock-config.error.js';
import { quote, show } from '../../errors/messages.js';

/** The allowed values of an option: in words, for its error, and as a check. */
export type Rule = readonly [expected: string, isValid: (value: unknown) => boolean];

export function isFrom(value: unknown, least: number, most = Infinity): value is number {
  return typeof value === 'number' && value >= least && value <= most;
}

export function isCount(value: unknown, least: number, most?: number): value is number {
  return Number.isSafeInteger(value) && isFrom(value, least, most);
}

export function has(value: unknown, method: string): boolean {
  return typeof (value as Readonly<Record<string, unknown>> | null)?.[method] === 'function';
}

export function bad(name: string, value: unknown, expected: string): LockConfigError {
  return new LockConfigError(`${name} must be ${expected}, not ${show(value)}`);
}

/** @throws LockConfigError for an unknown option or a wrong value. */
export function checkOptions(options: object, rules: Readonly<Record<string, Rule>>): void {
  assertKnownOptions(options, rules);
  for (const [name, [expected, isValid]] of Object.entries(rules)) {
    const value: unknown = Reflect.get(options, name);
    if (value !== undefined && !isValid(value)) throw bad(name, value, expected);
  }
}

/**
 * @throws LockConfigError for an option that does not exist, because it would be ignored: `mod: 'shared'` locks
 * exclusively.
 */
export function assertKnownOptions(options: object, known: Readonly<Record<string, unknown>>): void {
  for (const name of Object.keys(options)) {
    if (Object.hasOwn(known, name) || Reflect.get(options, name) === undefined) continue;
    throw new LockConfigError(`unknown option ${quote(name)}. The options are ${Object.keys(known).join(', ')}.`);
  }
}
