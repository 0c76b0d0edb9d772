import { type Outcome, type LoadTest } from './load-test.js';

/**
 * Returns a function that shows the progress. On a terminal it updates one line. Elsewhere it prints a line for each
 * quarter of the buyers.
 */
export function createProgressReporter({ variant, buyers }: LoadTest): (responses: number, sold: number) => void {
  const { stdout } = process;
  let shownAt = 0;
  return (responses, sold) => {
    const line = `${variant.padEnd(8)}  ${responses} of ${buyers} buyers answered, ${sold} tickets sold`;
    const done = responses === buyers;
    if (!stdout.isTTY) {
      if (responses % Math.ceil(buyers / 4) === 0 || done) stdout.write(`${line}\n`);
    } else if (done || performance.now() - shownAt > 50) {
      shownAt = performance.now();
      stdout.write(`\r\x1b[K${line}${done ? '\n' : ''}`);
    }
  };
}

export function formatTable(outcomes: readonly Outcome[]): string {
  const header = ['', 'sold', 'seats sold twice', 'oversold', 'refused', 'requests/s', 'wait p50', 'wait p99'];
  const rows = outcomes.map((run) => [
    run.variant.padEnd(8),
    run.sold,
    run.seatsSoldTwice,
    run.oversold,
    run.refused,
    Math.round(run.requestsPerSecond),
    `${Math.round(run.waitP50Ms)} ms`,
    `${Math.round(run.waitP99Ms)} ms`,
  ]);
  const lines = [header, ...rows].map((row) => row.map(String));
  const widths = header.map((_, column) => Math.max(...lines.map((line) => line[column]!.length)));
  return lines.map((line) => line.map((cell, column) => cell.padStart(widths[column]!)).join('  ')).join('\n');
}

/** Returns what went wrong in the sale, or undefined if every seat was sold once. */
export function findProblem({ sold, oversold, seats }: Outcome): string | undefined {
  if (oversold > 0) return `${oversold} of ${sold} tickets are for a seat that another buyer has, too`;
  if (sold < seats) return `${seats - sold} seats were not sold, although buyers were refused`;
  return undefined;
}
