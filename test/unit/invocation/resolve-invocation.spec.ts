import { beforeEach, describe, expect, it } from '@jest/globals';
import { normalizeComputedKeys } from '../../../lib/invocation/resolve-invocation.js';

const KEY = 'document:undefined';
let readCount = 0;
beforeEach(() => void (readCount = 0));

function countReads(target: object): object {
  return new Proxy(target, {
    get(_target, name) {
      if (/\d/.test(String(name))) readCount += 1;
      return Reflect.get(target, name);
    },
  });
}

const createList = (length: number, item: unknown): object => countReads(Array.from({ length }, () => item));

describe.each([
  ['a long list', createList(50_000, 'text')],
  ['a list of lists', createList(300, createList(300, 'text'))],
  ['a wide object', countReads(Object.fromEntries(Array.from({ length: 50_000 }, (_, index) => [`p${index}`, ''])))],
])('the check of a key, with %s among the arguments,', (_name, large) => {
  it('refuses a missing value after a bounded number of reads', () => {
    expect(() => normalizeComputedKeys(KEY, [large, undefined])).toThrow('made of a value that is undefined');
    expect(readCount).toBeLessThanOrEqual(20_000);
  });

  it('does not read it if another argument is the text', () => {
    expect([normalizeComputedKeys(KEY, [large, 'undefined']), readCount]).toEqual([[KEY], 0]);
  });

  it('finds the text in an object behind it', () => {
    expect(normalizeComputedKeys(KEY, [large, { name: 'undefined' }])).toEqual([KEY]);
    expect(normalizeComputedKeys(KEY, [large, { file: { name: 'undefined' } }])).toEqual([KEY]);
  });
});

it.each([
  ['a buffer', Object.assign(Buffer.alloc(8), { name: 'undefined' })],
  ['the end of a long text', `${'x'.repeat(50_000)}undefined`],
])('the check of a key does not search %s', (_name, input) => {
  expect(() => normalizeComputedKeys(KEY, [input])).toThrow('made of a value that is undefined');
});
