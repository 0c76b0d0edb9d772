import type { Command } from '../command.interface.js';
import { ExitCode } from '../exit-code.js';
import { formatAge, formatCallerView, NO_VALUE } from '../format.js';
import type { InspectOutput } from '../json-output.interface.js';
import { toClaimOutput } from '../json-output.js';
import { readQueue } from '../read-backend.js';

export const inspectCommand: Command<InspectOutput> = {
  name: 'inspect',
  argument: { name: 'KEY', isRequired: true },
  summary: 'Show who holds a key, and who waits for it',
  options: [],

  async run({ locks, argument: key }) {
    const { info, claims, summary, waiters: waiterCount } = await readQueue(locks, key);
    return {
      exitCode: ExitCode.ok,
      json: { key, holders: info.holders.map(toClaimOutput), waiters: info.waiters.map(toClaimOutput), waiterCount },
      print(output) {
        const rows = claims.map((claim) => ({
          cells: [
            claim.claim,
            claim.isHolder ? 'holds' : 'waits',
            formatCallerView(claim),
            formatAge(claim.durationMs),
            formatAge(claim.leaseLeftMs),
            claim.token ?? NO_VALUE,
          ],
        }));
        if (rows.length > 0) output.printTable(['CLAIM', 'STATE', 'CALLER', 'FOR', 'EXPIRES WITHIN', 'TOKEN'], rows);
        output.printLine(summary);
      },
    };
  },
};
