import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from '@jest/globals';
import { ROOT } from './source.js';

const COLUMNS = ['all tests', 'short check'] as const;
export type Column = (typeof COLUMNS)[number];

/** Returns the versions in a cell of the tables of docs/versions.md. @throws if the page has no such row. */
export function versionsOf(name: string, column: Column): string[] {
  const lines = readFileSync(join(ROOT, 'docs/versions.md'), 'utf8').replaceAll('`', '').split('\n');
  const rows = lines.map((line) => line.split('|').map((cell) => cell.trim()));
  const row = rows.find(([, first]) => first === name);
  if (row === undefined) throw new Error(`docs/versions.md has no row for ${name}.`);
  return row[2 + COLUMNS.indexOf(column)]!.match(/\d+(\.\d+)*/g) ?? [];
}

/** Expects that one version is listed, and that the first version in the text begins with its numbers. */
export function expectVersion(text: string, listed: readonly string[]): void {
  const numbers = /\d+(\.\d+)+/.exec(text)?.[0].split('.') ?? [];
  expect([numbers.slice(0, listed[0]?.split('.').length).join('.')]).toEqual(listed);
}
