/* Builds the parts that the JSON documents of several commands share. */
import type { ClaimInfo } from '../../core/api/lock-info.js';
import { toDate } from '../../utils/clock.js';
import type { Gap } from '../diagnostics/survey/survey.interface.js';
import type { ClaimOutput, GapOutput } from './json-output.interface.js';

/** Converts milliseconds since 1970 to an ISO 8601 string. */
export function toIsoTime(time: number): string {
  return toDate(time).toISOString();
}

export function toGapOutput({ kind, sentence }: Gap): GapOutput {
  return { kind, sentence };
}

export function toClaimOutput(info: ClaimInfo): ClaimOutput {
  const { claim, maxHolders, fencingToken, leaseLeftMs, since, process: processInfo, reservation } = info;
  return {
    claim,
    maxHolders: maxHolders === Infinity ? null : maxHolders,
    fencingToken: fencingToken ?? null,
    leaseLeftMs: leaseLeftMs === Infinity ? null : leaseLeftMs,
    since: since?.toISOString() ?? null,
    process: processInfo
      ? {
          application: processInfo.application ?? null,
          host: processInfo.host ?? null,
          pid: processInfo.pid ?? null,
          operation: processInfo.operation ?? null,
        }
      : null,
    reservation: reservation ? { owner: reservation.owner, expiresAt: reservation.expiresAt.toISOString() } : null,
  };
}
