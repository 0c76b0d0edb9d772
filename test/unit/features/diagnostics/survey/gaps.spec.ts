import { expect, it } from '@jest/globals';
import { diagnose } from '../../../../../lib/features/diagnostics/survey/diagnosis.js';
import { type Coverage, findGaps } from '../../../../../lib/features/diagnostics/survey/gaps.js';
import type { Snapshot } from '../../../../../lib/features/diagnostics/survey/snapshot.interface.js';
import { calm, process } from './snapshots.js';

const read = { isCurrent: true, error: undefined };
const complete: Coverage = {
  listing: read,
  jobListing: read,
  keyCount: 0,
  probe: { hasEvidence: true, failure: undefined },
  unconfirmedProcesses: [],
  unreadKeyCount: 0,
  unreadableReportCount: 0,
  unreportedKeys: [],
  isOutsideOfApplication: false,
};
const elsewhere = { processes: [process('web-1', { namespace: 'prefix shop' })] };

it.each<[name: string, snapshot: Partial<Snapshot>, coverage: Partial<Coverage>, kinds: string[]]>([
  ['nothing after a complete scan', {}, {}, []],
  ['a listing that has not ended', {}, { listing: { ...read, isCurrent: false } }, ['unread-keys']],
  ['unread queues', {}, { unreadKeyCount: 1 }, ['unread-keys']],
  ['a probe that has not ended', {}, { probe: { hasEvidence: false, failure: undefined } }, ['unprobed']],
  ['a report of unknown age', {}, { unconfirmedProcesses: [process('a')] }, ['unwatched']],
  ['jobs that could not be listed', {}, { jobListing: { isCurrent: false, error: 'denied' } }, ['unread-jobs']],
  ['an unreadable job', { unreadableJobCount: 1 }, {}, ['unreadable']],
  ['an unreadable report', {}, { unreadableReportCount: 1 }, ['unreadable']],
  ['a holder without a report', {}, { unreportedKeys: ['a'] }, ['unreported']],
  ['omitted waiters', { processes: [process('a', { omitted: { waiting: 1, holding: 0 } })] }, {}, ['omitted']],
  ['another namespace to the command line', elsewhere, { isOutsideOfApplication: true }, ['other-namespace']],
  ['no other namespace to an idle application', elsewhere, {}, []],
])('the gaps name %s', (_name, facts, coverage, kinds) => {
  const snapshot = { ...calm, ...facts };
  expect(findGaps(snapshot, diagnose(snapshot), { ...complete, ...coverage }).map(({ kind }) => kind)).toEqual(kinds);
});
