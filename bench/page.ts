import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { cpus, loadavg } from 'node:os';
import { join } from 'node:path';
import { Redis } from 'ioredis';
import { type RunSettings, type Estimate } from './rounds.js';

/** The cells of a row, by the heads of their columns. */
export type Row = Readonly<Record<string, string>>;

/** What the page says about one scenario. */
export interface Section {
  readonly title: string;
  /** What was measured, and how to read it. */
  readonly text: string;
  readonly chart: { readonly title: string; readonly bars: Readonly<Record<string, number>> };
  readonly rows: readonly Row[];
  readonly targets: readonly Row[];
}

export interface Scenario {
  /** Name for `--only`. */
  readonly name: string;
  /** Whether Redis is the server that it measures. */
  readonly onRedis: boolean;
  measure(redisUrl: string, settings: RunSettings): Promise<Section>;
}

/** Formats a number with three significant digits. */
export function formatNumber(value: number): string {
  const digits = Math.min(3, Math.max(0, 2 - Math.floor(Math.log10(Math.abs(value) || 1))));
  return value.toLocaleString('en-GB', { minimumFractionDigits: digits, maximumFractionDigits: digits });
}

export function formatEstimate({ value, low, high }: Estimate): string {
  return `${formatNumber(value)} (${formatNumber(low)}–${formatNumber(high)})`;
}

/** Returns the row that says whether a figure is at least, or at most, as large as it should be. */
export function checkTarget(what: string, measured: Estimate, comparison: '≥' | '≤', limit: number, unit = ''): Row {
  const holds = comparison === '≥' ? measured.value >= limit : measured.value <= limit;
  return {
    target: `${what} ${comparison} ${limit.toLocaleString('en-GB')}${unit}`,
    measured: formatEstimate(measured),
    '': holds ? 'holds' : '**does not hold**',
  };
}

export function renderSection({ title, text, chart, rows, targets }: Section): string {
  return [
    `## ${title}`,
    text,
    renderChart(chart),
    renderTable(rows),
    ...(targets.length > 0 ? [renderTable(targets)] : []),
  ].join('\n\n');
}

/** Returns the text above all sections: the machine, the versions, and how to read the figures. */
export async function renderHeader(redisUrl: string, { rounds }: RunSettings): Promise<string> {
  const client = new Redis(redisUrl, { lazyConnect: true, retryStrategy: () => null });
  // `connect` rejects with the same error.
  client.on('error', () => undefined);
  await client.connect();
  const redis = /(?:redis|valkey)_version:(\S+)/.exec(await client.info('server'))?.[1];
  client.disconnect();
  const cores = cpus().length;
  const [load] = loadavg() as [number, number, number];
  return [
    '# What a lock costs',
    `\`npm run bench\` wrote this page on ${new Date().toISOString().slice(0, 10)}, for commit ${readCommit()}.`,
    renderTable([
      {
        processor: `${cpus()[0]?.model.trim()}, ${cores} cores`,
        'load before': `${load.toFixed(2)}${load < cores / 2 ? '' : ' **(busy: only counts are valid)**'}`,
        Node: process.version,
        Redis: redis ?? 'unknown',
        ioredis: readVersion('ioredis'),
      },
    ]),
    'All contenders take short turns on the same server. A ratio compares two turns of the same round. Each figure is ' +
      `the median of ${rounds} rounds, with the lowest and the highest. Held locks are measured in fewer rounds.`,
  ].join('\n\n');
}

function renderChart({ title, bars }: Section['chart']): string {
  const names = Object.keys(bars).map((name) => `"${name}"`);
  const values = Object.values(bars).map((value) => Number(value.toPrecision(3)));
  return [
    '```mermaid',
    '---',
    'config:',
    '  xyChart:',
    `    height: ${90 + 35 * names.length}`,
    '---',
    'xychart-beta horizontal',
    `  title "${title}"`,
    `  x-axis [${names.join(', ')}]`,
    `  y-axis 0 --> ${Math.max(...values)}`,
    `  bar [${values.join(', ')}]`,
    '```',
  ].join('\n');
}

function renderTable(rows: readonly Row[]): string {
  const heads = Object.keys(rows[0]!);
  const cells = [heads, ...rows.map((row) => heads.map((head) => row[head]!))];
  const widths = heads.map((_, column) => Math.max(3, ...cells.map((row) => row[column]!.length)));
  const lines = cells.map((row) => `| ${row.map((cell, column) => cell.padEnd(widths[column]!)).join(' | ')} |`);
  const rule = `| ${widths.map((width) => '-'.repeat(width)).join(' | ')} |`;
  return [lines[0], rule, ...lines.slice(1)].join('\n');
}

export function readCommit(): string {
  const git = (...args: string[]): string =>
    execFileSync('git', args, { cwd: import.meta.dirname, encoding: 'utf8' }).trim();
  const changed = git('status', '--porcelain', '--', '../lib') === '' ? '' : ' with changes in lib';
  return `${git('rev-parse', '--short=12', 'HEAD')}${changed}`;
}

function readVersion(name: string): string {
  const text = readFileSync(join(import.meta.dirname, '../node_modules', name, 'package.json'), 'utf8');
  return (JSON.parse(text) as { version: string }).version;
}
