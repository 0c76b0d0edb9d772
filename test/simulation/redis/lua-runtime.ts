/** A Lua table. Lists begin at 1. */
export class Table extends Map<unknown, unknown> {
  static of(values: readonly unknown[]): Table {
    const table = new Table();
    values.forEach((value, index) => value !== undefined && table.set(index + 1, value));
    return table;
  }

  get length(): number {
    let length = this.size;
    while (length > 0 && !this.has(length)) length -= 1;
    return length;
  }

  list(): unknown[] {
    return Array.from({ length: this.length }, (_, index) => this.get(index + 1));
  }
}

/** The global variables of a script. */
export interface Globals {
  readonly KEYS: Table;
  readonly ARGV: Table;
  readonly redis: Table;
}

type Func = (...args: unknown[]) => unknown[];

function requireNumber(value: unknown): number {
  const number = toNumber(value);
  if (number === undefined) throw new Error(`attempt to perform arithmetic on ${String(value)}`);
  return number;
}

function toNumber(value: unknown): number | undefined {
  if (typeof value === 'number') return value;
  if (typeof value !== 'string' || value.trim() === '') return undefined;
  const number = Number(value);
  return Number.isNaN(number) ? undefined : number;
}

function toTable(value: unknown): Table {
  if (!(value instanceof Table)) throw new Error(`attempt to index ${String(value)}`);
  return value;
}

function comparable(left: unknown, right: unknown): [number, number] {
  if (typeof left !== 'number' || typeof right !== 'number') {
    throw new Error(`attempt to compare ${typeof left} with ${typeof right}`);
  }
  return [left, right];
}

export function toText(value: unknown): string {
  if (typeof value === 'string') return value;
  if (typeof value === 'number') return String(value);
  throw new Error(`${String(value)} is neither a string nor a number`);
}

/** The operators of Lua. */
export const runtime = {
  truth: (value: unknown): boolean => value !== undefined && value !== false,
  get: (table: unknown, key: unknown): unknown => toTable(table).get(key),
  set(table: unknown, key: unknown, value: unknown): void {
    if (value === undefined) toTable(table).delete(key);
    else toTable(table).set(key, value);
  },
  length: (value: unknown): number => (typeof value === 'string' ? value.length : toTable(value).length),
  table(listed: readonly unknown[], named: readonly [string, unknown][]): Table {
    const table = Table.of(listed);
    for (const [key, value] of named) if (value !== undefined) table.set(key, value);
    return table;
  },
  add: (left: unknown, right: unknown): number => requireNumber(left) + requireNumber(right),
  subtract: (left: unknown, right: unknown): number => requireNumber(left) - requireNumber(right),
  multiply: (left: unknown, right: unknown): number => requireNumber(left) * requireNumber(right),
  divide: (left: unknown, right: unknown): number => requireNumber(left) / requireNumber(right),
  concatenate: (left: unknown, right: unknown): string => toText(left) + toText(right),
  less(left: unknown, right: unknown): boolean {
    const [a, b] = comparable(left, right);
    return a < b;
  },
  atMost(left: unknown, right: unknown): boolean {
    const [a, b] = comparable(left, right);
    return a <= b;
  },
};

const named = (functions: Readonly<Record<string, unknown>>): Table => new Table(Object.entries(functions));

/** The part of Lua's library that the scripts need. */
export const library: Readonly<Record<string, unknown>> = {
  tonumber: ((value) => [toNumber(value)]) satisfies Func,
  type: ((value) => [value instanceof Table ? 'table' : typeof value]) satisfies Func,
  // Catches nothing, because here only a mistake in a script throws, and the simulation has to report it.
  pcall: ((func, ...args) => [true, ...(func as Func)(...args)]) satisfies Func,
  error: ((message) => {
    throw new Error(toText(message));
  }) satisfies Func,
  unpack: ((list) => toTable(list).list()) satisfies Func,
  ipairs: ((list) => [
    toTable(list)
      .list()
      .map((value, index) => [index + 1, value]),
  ]) satisfies Func,
  math: named({
    huge: Infinity,
    floor: ((value) => [Math.floor(requireNumber(value))]) satisfies Func,
    max: ((...values) => [Math.max(...values.map(requireNumber))]) satisfies Func,
    min: ((...values) => [Math.min(...values.map(requireNumber))]) satisfies Func,
  }),
  string: named({
    sub: ((text, from, to) => [toText(text).slice(requireNumber(from) - 1, to as number | undefined)]) satisfies Func,
    find: ((text, part, from, isPlain) => {
      if (from !== 1 || isPlain !== true) throw new Error('string.find supports only a plain search of the whole text');
      const at = toText(text).indexOf(toText(part));
      return at < 0 ? [undefined] : [at + 1, at + toText(part).length];
    }) satisfies Func,
    match: ((text, pattern) => {
      const found = toRegExp(toText(pattern)).exec(toText(text));
      if (found === null) return [undefined];
      return found.length > 1 ? found.slice(1) : [found[0]];
    }) satisfies Func,
    format: ((form, ...values) => {
      let next = 0;
      const text = toText(form).replace(/%(\.0f|[sd]|.)/g, (_, how: string) => {
        const value = values[next];
        next += 1;
        if (how === 's') return toText(value);
        if (how === 'd') return String(Math.trunc(requireNumber(value)));
        if (how === '.0f') return requireNumber(value).toFixed(0);
        throw new Error(`string.format does not support %${how}`);
      });
      return [text];
    }) satisfies Func,
  }),
};

const expressions = new Map<string, RegExp>();

/**
 * Translates a Lua pattern to a regular expression. Supports what the scripts use: digits, letters, any character,
 * excluded characters, groups, anchors and repetition.
 */
function toRegExp(pattern: string): RegExp {
  let known = expressions.get(pattern);
  if (known === undefined) {
    if (!/^\^?(%[dw]|\.-?|\[\^[:! ]+\]|[\w:@!} ]|[()+*])*\$?$/.test(pattern))
      throw new Error(`unsupported Lua pattern: ${pattern}`);
    known = new RegExp(
      pattern
        .replaceAll('.-', '[^]*?')
        .replace(/\.(?!\])/g, '[^]')
        .replaceAll('%d', '\\d')
        .replaceAll('%w', '[0-9A-Za-z]'),
    );
    expressions.set(pattern, known);
  }
  return known;
}
