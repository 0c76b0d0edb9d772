import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { cpus, loadavg } from 'node:os';
import { type RunSettings, type Estimate } from './rounds.js';
import { readCommit } from './versions.js';

/** The cells of a row, by the heads of their columns. */
export type Row = Readonly<Record<string, string>>;

interface BarChart {
  readonly title: string;
  readonly bars: Readonly<Record<string, number>>;
}

interface LineChart {
  readonly title: string;
  readonly xAxis: { readonly title: string; readonly values: readonly number[] };
  /** Each line has one figure for each value of the axis. There can be as many lines as `LINE_COLORS` has colors. */
  readonly lines: Readonly<Record<string, readonly number[]>>;
}

/** What the page says about one scenario. */
export interface Section {
  /** What was measured, and how to read it. */
  readonly text: string;
  readonly chart: BarChart | LineChart;
  readonly rows: readonly Row[];
  /** The packages and servers that were measured, each with its version. */
  readonly versions: readonly string[];
}

export interface Scenario {
  /** Name for `--only`. */
  readonly name: string;
  /** Heading of its section. */
  readonly title: string;
  /** Whether Redis is the server that it measures. */
  readonly onRedis: boolean;
  measure(redisUrl: string, settings: RunSettings): Promise<Section>;
}

const INTRODUCTION =
  '# What a lock costs\n\n' +
  '`npm run bench` writes this page. The contenders take short turns on the same server, which shares the machine ' +
  'with them and with the client. Each figure is the median of several processes or rounds, with the lowest and the ' +
  'highest in brackets. A difference or a ratio compares contenders that took turns with each other.';

/** The colors of the lines of a chart, by the symbols that stand for them in its legend. */
const LINE_COLORS = {
  '🟥': '#dd2e44',
  '🟦': '#55acee',
  '🟪': '#aa8ed6',
  '🟧': '#f4900c',
  '🟨': '#fdcb58',
  '🟩': '#78b159',
  '🟫': '#c1694f',
};

/** Formats a number with three significant digits. */
export function formatNumber(value: number): string {
  const digits = Math.min(3, Math.max(0, 2 - Math.floor(Math.log10(Math.abs(value) || 1))));
  return value.toLocaleString('en-GB', { minimumFractionDigits: digits, maximumFractionDigits: digits });
}

export function formatEstimate({ value, low, high }: Estimate): string {
  return low === high ? formatNumber(value) : `${formatNumber(value)} (${formatNumber(low)} to ${formatNumber(high)})`;
}

/** Describes the run and the machine. Call it before the first scenario, whose work would count as load. */
export function describeRun(): string {
  const cores = cpus().length;
  const [load] = loadavg() as [number, number, number];
  return (
    `Measured on ${new Date().toISOString().slice(0, 10)}, for commit ${readCommit()}, on ${cpus()[0]?.model.trim()} ` +
    `with ${cores} cores. Load before the run: ${load.toFixed(2)}` +
    `${load < cores / 2 ? '' : ' **(busy: only counts are valid)**'}.`
  );
}

/** Each section ends with its own run and versions, because a later run may replace only some sections. */
export function renderSection(title: string, { text, chart, rows, versions }: Section, run: string): string {
  const conditions = `${run} Versions: ${[`Node ${process.version}`, ...versions].join(', ')}.`;
  const picture = 'bars' in chart ? renderBarChart(chart) : renderLineChart(chart);
  return [
    `## ${title} (Node.js ${Number.parseInt(process.versions.node)})`,
    text,
    picture,
    renderTable(rows),
    conditions,
  ].join('\n\n');
}

/**
 * Adds a section to the page in `file`, or replaces the one for the same major version of Node.js. The page keeps the
 * sections of `titles`, in this order.
 */
export function writeSection(file: string, section: string, titles: readonly string[]): void {
  const existing = existsSync(file) ? readFileSync(file, 'utf8').split(/^(?=## )/m) : [];
  const byHeading = new Map([...existing, section].map((each) => [each.split('\n')[0], each.trimEnd()]));
  const sections = titles.flatMap((title) =>
    [...byHeading.values()].filter((each) => each.startsWith(`## ${title} (`)).toSorted(),
  );
  writeFileSync(file, `${[INTRODUCTION, ...sections].join('\n\n')}\n`);
}

function renderBarChart({ title, bars }: BarChart): string {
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

/** Mermaid draws no legend, so one follows the chart as text. */
function renderLineChart({ title, xAxis, lines }: LineChart): string {
  const symbols = Object.keys(LINE_COLORS);
  const legend = Object.keys(lines).map((name, index) => `- ${symbols[index]} ${name}`);
  const figures = Object.values(lines).map((line) => line.map((value) => Number(value.toPrecision(3))));
  return [
    '```mermaid',
    '---',
    'config:',
    '  themeVariables:',
    '    xyChart:',
    `      plotColorPalette: "${Object.values(LINE_COLORS).join(', ')}"`,
    '---',
    'xychart-beta',
    `  title "${title}"`,
    `  x-axis "${xAxis.title}" [${xAxis.values.map((value) => `"${value}"`).join(', ')}]`,
    `  y-axis 0 --> ${Math.max(...figures.flat())}`,
    ...figures.map((line) => `  line [${line.join(', ')}]`),
    '```',
    '',
    ...legend,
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
