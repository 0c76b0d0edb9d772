import type { Call } from './replay.js';

/** A call of one key, as the processes tell each other. */
export interface LoggedCall extends Call {
  /** Counts the calls of its process. */
  readonly number: number;
  /** Stands for the key, which may be long, or secret. */
  readonly hash: string;
}

/** A part of the calls that a process has run since its previous round, or still runs. */
export interface Page {
  readonly process: string;
  readonly round: number;
  readonly calls: readonly LoggedCall[];
}

/** As a report. */
const MAX_BYTES = 4_000;
/** No process report begins like this. */
const FORMAT = '["calls 1",';

/** Times count back from that of the page. `terms` is a position in the list of the page. */
type Row = [number: number, hash: string, terms: number, begunAgoMs: number, ranMs?: number];
type Terms = [site: string | null, maxHolders: number | null, waitMs: number];
type Stored = [format: string, process: string, round: number, at: number, terms: Terms[], rows: Row[]];

/** Returns the calls as texts of at most 4,000 bytes, each of which can be read alone. */
export function writePages({ process, round, calls }: Page, at: number): readonly string[] {
  const pages: { readonly terms: string[]; readonly rows: string[]; bytes: number }[] = [];
  const head = `${FORMAT}${JSON.stringify(process)},${round},${at}`;
  for (const { number, hash, site, maxHolders, waitMs, begunAt, endedAt, isRunning } of calls) {
    const terms = JSON.stringify([site?.slice(0, 100), maxHolders, waitMs]);
    let page = pages.at(-1);
    // Room for the longest row and its terms.
    if (page === undefined || page.bytes + Buffer.byteLength(terms) + 70 > MAX_BYTES) {
      pages.push((page = { terms: [], rows: [], bytes: head.length + 10 }));
    }
    if (!page.terms.includes(terms)) {
      page.terms.push(terms);
      page.bytes += Buffer.byteLength(terms) + 1;
    }
    const row = JSON.stringify([
      number,
      hash,
      page.terms.indexOf(terms),
      at - begunAt,
      ...(isRunning ? [] : [endedAt - begunAt]),
    ]);
    page.rows.push(row);
    page.bytes += row.length + 1;
  }
  return pages.map(({ terms, rows }) => `${head},[${terms.join()}],[${rows.join()}]]`);
}

export function isPage(text: string): boolean {
  return text.startsWith(FORMAT);
}

export function readPage(text: string): Page {
  const [, process, round, at, terms, rows] = JSON.parse(text) as Stored;
  const calls = rows.map(([number, hash, position, begunAgoMs, ranMs]): LoggedCall => {
    const [site, maxHolders, waitMs] = terms[position]!;
    const begunAt = at - begunAgoMs;
    const times = { begunAt, endedAt: ranMs === undefined ? at : begunAt + ranMs, isRunning: ranMs === undefined };
    return { number, hash, site: site ?? undefined, maxHolders: maxHolders ?? Infinity, waitMs, ...times };
  });
  return { process, round, calls };
}
