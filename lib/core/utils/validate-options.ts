import { LockConfigError } from '../../errors/lock-config.error.js';
import { quote, formatValue } from '../../errors/messages.js';

/** The allowed values of an option, as a description for the error message and as a predicate. */
export type OptionRule = readonly [expected: string, isValid: (value: unknown) => boolean];

export function isNumberInRange(value: unknown, min: number, max = Infinity): value is number {
  return typeof value === 'number' && value >= min && value <= max;
}

export function isIntegerInRange(value: unknown, min: number, max?: number): value is number {
  return Number.isSafeInteger(value) && isNumberInRange(value, min, max);
}

export function hasMethod(value: unknown, method: string): boolean {
  return typeof (value as Readonly<Record<string, unknown>> | null)?.[method] === 'function';
}

export function createInvalidOptionError(name: string, value: unknown, expected: string): LockConfigError {
  return new LockConfigError(`${name} must be ${expected}, not ${formatValue(value)}`);
}

/**
 * Validates each option against its rule. Options that are undefined are skipped.
 *
 * @throws LockConfigError if an option is unknown or invalid.
 */
export function validateOptions(options: object, rules: Readonly<Record<string, OptionRule>>): void {
  assertKnownOptions(options, rules);
  for (const [name, [expected, isValid]] of Object.entries(rules)) {
    const value: unknown = Reflect.get(options, name);
    if (value !== undefined && !isValid(value)) throw createInvalidOptionError(name, value, expected);
  }
}

/**
 * Rejects options that do not exist, because a typo would otherwise be ignored silently. For example, `mod: 'shared'`
 * would acquire an exclusive lock.
 *
 * @throws LockConfigError if an option is not in `knownOptions`. Options whose value is `undefined` are ignored.
 */
export function assertKnownOptions(options: object, knownOptions: Readonly<Record<string, unknown>>): void {
  for (const name of Object.keys(options)) {
    if (Object.hasOwn(knownOptions, name) || Reflect.get(options, name) === undefined) continue;
    throw new LockConfigError(
      `unknown option ${quote(name)}. The options are ${Object.keys(knownOptions).join(', ')}.`,
    );
  }
}
