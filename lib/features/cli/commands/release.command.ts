import type { ClaimInfo } from '../../../core/api/lock-info.js';
import { LockConfigError } from '../../../errors/lock-config.error.js';
import type { Command, CommandResult } from '../command.interface.js';
import { ExitCode } from '../exit-code.js';
import { formatAge, formatCallerView } from '../format.js';
import type { ReleaseOutput } from '../json-output.interface.js';
import { toClaimOutput } from '../json-output.js';
import { readQueue } from '../read-backend.js';

const LOCK_WARNING =
  'The holder is told that it lost its lock, but its code is not stopped. It may still write, so free the key only ' +
  'if that does no harm.';
const LEADER_WARNING = 'A leader is meant to hold its key for as long as it runs.';
const RESERVATION_WARNING =
  'The owner of the reservation is not told. It may still rely on the reservation, so free the key only if that ' +
  'does no harm.';

export const releaseCommand: Command<ReleaseOutput> = {
  name: 'release',
  argument: { name: 'KEY', isRequired: true },
  summary: 'Show the holder of a key, ask, and take the key away from it',
  options: ['yes', 'claim'],

  async run({ target, locks, argument: key, options, printNote, confirm }) {
    const { info, claims } = await readQueue(locks, key);
    const holders = claims.filter(({ isHolder }) => isHolder);
    if (holders.length === 0) return createResult(false, undefined, 'Nobody holds the key. Nothing was changed.');
    if (holders.length > 1 && options.claim === undefined) {
      throw new LockConfigError(`The key has ${holders.length} holders. Run inspect, and choose one with --claim.`);
    }
    const holder = holders.find(({ claim }) => options.claim === undefined || claim === options.claim);
    if (holder === undefined) {
      return createResult(false, undefined, 'That claim does not hold the key. Nothing was changed.');
    }

    const holderInfo = info.holders.find(({ claim }) => claim === holder.claim);
    printNote(`${key} is held by ${formatCallerView(holder)} (${target.description}).`);
    printNote(`Claim ${holder.claim}, held for at least ${formatAge(holder.durationMs)}.`);
    if (holder.isLeader) printNote(LEADER_WARNING);
    printNote(holder.reservation === undefined ? LOCK_WARNING : RESERVATION_WARNING);
    if (!options.yes && !(await confirm('Free the key?'))) {
      return createResult(false, holderInfo, 'Nothing was changed. To free the key, answer "y" or pass --yes.');
    }
    // Only the claim that was shown is removed. The key may have a new holder by the time of the answer.
    if (!(await locks.forceRelease(key, { claim: holder.claim }))) {
      return createResult(false, holderInfo, 'The holder had released the key before. Nothing was changed.');
    }
    const hasOtherHolders = holders.length > 1;
    return createResult(
      true,
      holderInfo,
      hasOtherHolders ? 'The holder was removed. Others remain.' : 'The key was freed.',
    );
  },
};

function createResult(released: boolean, holder: ClaimInfo | undefined, text: string): CommandResult<ReleaseOutput> {
  return {
    exitCode: released ? ExitCode.ok : ExitCode.problem,
    json: { released, holder: holder === undefined ? null : toClaimOutput(holder) },
    print: (output) => output.printLine(text),
  };
}
