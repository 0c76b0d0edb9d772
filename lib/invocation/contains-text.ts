import { MAX_KEY_BYTES } from '../core/api/keys.js';

/** The search covers the arguments, their properties, and the properties of those. */
const MAX_DEPTH = 2;
/** The objects at one depth get equal shares of these reads, so that a large one does not hide its neighbors. */
const MAX_READS_PER_DEPTH = 10_000;

/**
 * Returns whether a string among the arguments of a call matches the pattern. A client may have chosen the arguments,
 * so this breadth-first search skips binary data, and reads only the start of a long string, list or object.
 */
export function containsText(values: readonly unknown[], pattern: RegExp, depth = 0): boolean {
  if (values.some((value) => typeof value === 'string' && pattern.test(value.slice(0, MAX_KEY_BYTES)))) return true;
  if (depth === MAX_DEPTH) return false;
  const parents = values.filter(isSearchable);
  const share = Math.floor(MAX_READS_PER_DEPTH / parents.length);
  const children = parents.flatMap((parent) => getFirstValues(parent, share));
  return containsText(children, pattern, depth + 1);
}

function isSearchable(value: unknown): value is object {
  return typeof value === 'object' && value !== null && !ArrayBuffer.isView(value);
}

function getFirstValues(parent: object, count: number): unknown[] {
  if (Array.isArray(parent)) return parent.slice(0, count);
  // JavaScript cannot list only the first names of an object.
  const names = Object.keys(parent).slice(0, count);
  return names.map((name): unknown => Reflect.get(parent, name));
}
