import { duration } from '../core/errors.js';
import type { OverlapTotals } from '../reports/process-report.js';
import { count, isHere, type SeenProcess } from './diagnosis.js';

/** Returns a sentence for each site with `enforce: false`, from the totals of the running processes. Most overlaps first. */
export function overlapSentences(processes: readonly SeenProcess[]): readonly string[] {
  const all = processes.filter(isHere).flatMap(({ unenforced }) => unenforced);
  const bySite = [...new Set(all.map(({ site }) => site))].map((site) => all.filter((each) => each.site === site));
  return bySite.toSorted((a, b) => sum(b, 'overlapped') - sum(a, 'overlapped')).map(sentenceOf);
}

function sum(
  totals: readonly OverlapTotals[],
  name: 'calls' | 'overlapped' | 'waited' | 'refused' | 'unobserved',
): number {
  return totals.reduce((total, each) => total + each[name], 0);
}

function sentenceOf(totals: readonly OverlapTotals[]): string {
  const { site, waitMs } = totals[0]!;
  const [overlapped, refused, unobserved] = [
    sum(totals, 'overlapped'),
    sum(totals, 'refused'),
    sum(totals, 'unobserved'),
  ];
  const calls = `${nameOf(site)}: ${overlapped.toLocaleString('en')} of ${count(sum(totals, 'calls'), 'call')} overlapped`;
  const rest =
    unobserved === 0 ? '' : ` Too many calls came at once, so ${count(unobserved, 'call')} could not be observed.`;
  const waited = sum(totals, 'waited');
  if (overlapped + waited + refused === 0) return `${calls}.${rest}`;
  const partners = new Map<string, number>();
  for (const [other, times] of totals.flatMap((each) => Object.entries(each.partners))) {
    partners.set(other, (partners.get(other) ?? 0) + times);
  }
  const [most] = [...partners].toSorted(([, a], [, b]) => b - a);
  const longest = duration(Math.max(...totals.map(({ longestWaitMs }) => longestWaitMs)));
  const waits = waited === 0 ? '' : `${count(waited, 'caller')} would have waited for up to ${longest}, and `;
  const refusals = `${count(refused, 'caller')} would have been refused after ${duration(waitMs)}`;
  return `${calls}${most === undefined ? '' : `, most with ${nameOf(most[0])}`}. With the lock, ${waits}${refusals}.${rest}`;
}

function nameOf(site: string | undefined): string {
  return site ? `\`${site}\`` : 'code without a site';
}
