// Prints the chart of README as an SVG image. The figures are those of Fastify and Redis in bench/RESULTS.md.
// Usage: node tools/draw-benchmark.mjs > docs/images/benchmark.svg
import { readFileSync } from 'node:fs';
import { join } from 'node:path';

const NODE = 'Node.js 24';
const SECTION = `## HTTP requests on Fastify and Redis (${NODE})\n`;
/** The label of each bar, by the name of its row in the results. */
const LABELS = {
  'no lock': 'without a lock',
  'nestjs-locked': 'nestjs-locked',
  'by hand': 'hand-written SET NX',
  redlock: 'redlock',
  'redlock, auto-pipelining': 'redlock, auto-pipelining',
  murlock: 'murlock',
};
const WIDTH = 640;
const BAR_START = 180;
const BAR_LENGTH = 390;
const ROW_HEIGHT = 30;
const TITLE_HEIGHT = 48;

const results = readFileSync(join(import.meta.dirname, '../bench/RESULTS.md'), 'utf8');
const bars = Object.entries(LABELS)
  .map(([name, label]) => ({ label, ...readRates(name) }))
  .toSorted((one, other) => other.median - one.median);
const scale = BAR_LENGTH / Math.max(...bars.map(({ high }) => high));
const height = TITLE_HEIGHT + bars.length * ROW_HEIGHT + 32;

console.log(`<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 ${WIDTH} ${height}" width="${WIDTH}" height="${height}" role="img">
  <title>Requests per second: ${bars.map(({ label, median }) => `${label} ${median}`).join(', ')}</title>
  <style>
    text { font: 13px system-ui, sans-serif; fill: #1f2328; }
    .title { font-weight: 600; }
    .note { font-size: 12px; }
    .card { fill: #ffffff; }
    .other { fill: #afb8c1; }
    .own { fill: #7c97f0; }
    path { stroke: #1f2328; }
    @media (prefers-color-scheme: dark) {
      text { fill: #f0f6fc; }
      .card { fill: #151b23; }
      .other { fill: #656c76; }
      .own { fill: #3e63dd; }
      path { stroke: #f0f6fc; }
    }
  </style>
  <rect class="card" width="${WIDTH}" height="${height}" rx="8" />
  <text class="title" x="16" y="28">Requests per second on Fastify, Redis and ${NODE} (higher is better)</text>
${bars.map(drawBar).join('\n')}
  <text class="note" x="16" y="${height - 12}">Each bar is a median. Each line goes from the slowest run to the fastest run.</text>
</svg>`);

/** Returns the median, the lowest and the highest rate of a contender, in requests per second. */
function readRates(name) {
  const section = results.split(SECTION)[1]?.split('\n## ')[0] ?? '';
  const match = new RegExp(`^\\| ${name} +\\| ([\\d,]+) \\(([\\d,]+) to ([\\d,]+)\\)`, 'm').exec(section);
  if (match === null)
    throw new Error(`bench/RESULTS.md has no row for ${name}. Run npm run bench -- --only fastify on ${NODE}.`);
  const [median, low, high] = match.slice(1).map((text) => Number(text.replaceAll(',', '')));
  return { median, low, high };
}

function drawBar({ label, median, low, high }, index) {
  const y = TITLE_HEIGHT + index * ROW_HEIGHT;
  const toX = (rate) => BAR_START + Math.round(rate * scale);
  const style = label === 'nestjs-locked' ? 'own' : 'other';
  return [
    `  <text x="${BAR_START - 8}" y="${y + 15}" text-anchor="end">${label}</text>`,
    `  <rect class="${style}" x="${BAR_START}" y="${y}" width="${toX(median) - BAR_START}" height="20" rx="2" />`,
    `  <path d="M${toX(low)} ${y + 6}v8m0 -4H${toX(high)}m0 -4v8" />`,
    `  <text x="${toX(high) + 8}" y="${y + 15}">${median.toLocaleString('en-US')}</text>`,
  ].join('\n');
}
