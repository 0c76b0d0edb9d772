import { expect, it } from '@jest/globals';
import { maskUserInfo, quote, truncate } from '../../../lib/errors/messages.js';

it.each([
  ['keeps a text that fits', 'after that', 'after that'],
  ['leaves out a word that does not fit', 'after a commit', 'after a…'],
  ['keeps a word that ends just before the ellipsis', 'after the commit', 'after the…'],
  ['leaves room for the ellipsis', 'after that commit', 'after…'],
  ['takes any white space for the end of a word', 'a\nb \n commit', 'a\nb…'],
  ['cuts a first word that is too long', 'abcdefghijklm n', 'abcdefghi…'],
  ['does not split a surrogate pair', '🔒'.repeat(6), '🔒🔒🔒🔒…'],
])('truncate %s', (_name, text, expected) => {
  expect(truncate(text, 10)).toBe(expected);
});

it('quote cuts a long key after a word', () => {
  expect(quote('search for '.repeat(20))).toMatch(/^"(search for )+search…"$/);
});

it('quote keeps the start of a long key that has one space', () => {
  expect(quote(`GET /${'reports/'.repeat(20)}`)).toMatch(/^"GET \/(reports\/){13}\w*…"$/);
});

it('maskUserInfo reads a text with many URLs only once', () => {
  // An algorithm that starts again at each URL would need about an hour.
  const urls = 'http://a/,'.repeat(500_000);
  expect(maskUserInfo(`${urls} redis://user:p@ss@host a@b://c`)).toBe(`${urls} redis://***@host a@b://c`);
});
