import type { ProcessInfo } from '../../../../core/api/process-info.js';
import type { WaitingCaller } from '../../reports/process-report.js';
import { formatAsCode, formatCaller } from '../format.js';
import { isLivePeer } from '../report-queries.js';
import type { Snapshot } from '../snapshot.interface.js';
import type { Problem } from './rule.interface.js';

const MAX_TITLE_KEYS = 2;

/** A caller that waits for a key while it holds other keys. */
interface BlockedCaller extends WaitingCaller {
  readonly process: ProcessInfo;
  /** How many milliseconds ago the caller started to wait. */
  readonly startedAgoMs: number;
  /** How many milliseconds ago the caller was last known to be waiting. */
  readonly observedAgoMs: number;
}

/** Finds cycles of callers in which each caller waits for a key that the next one holds, all at the same time. */
export function detectDeadlocks({ now, processes }: Snapshot): readonly Problem[] {
  const blockedCallers = processes.filter(isLivePeer).flatMap(({ ageMs, process: processInfo, waiting }) =>
    waiting
      .filter(({ heldKeys }) => heldKeys.length > 0)
      .map((caller) => ({
        ...caller,
        process: processInfo,
        startedAgoMs: ageMs + caller.waitingMs,
        observedAgoMs: ageMs,
      })),
  );
  return blockedCallers.flatMap((blockedCaller) => {
    const cycle = findCycle([blockedCaller], blockedCallers, new Set());
    if (cycle === undefined) return [];
    const descriptions = cycle.map(({ key, operation, process: processInfo }, index) => {
      const heldKey = cycle.at(index - 1)!.key;
      const caller = formatCaller(operation, processInfo, processes);
      return `${caller} holds ${formatAsCode(heldKey)} and waits for ${formatAsCode(key)}`;
    });
    const keys = cycle.map(({ key }) => key);
    const quotedKeys = keys.toSorted().map((key) => `'${key}'`);
    const exampleCall = formatAsCode(`run([${quotedKeys.join(', ')}], …)`);
    const keysText = keys.length > MAX_TITLE_KEYS ? `${keys.length} keys` : keys.map(formatAsCode).join(' and ');
    const title = `Deadlock on ${keysText}`;
    const sentence = `Deadlock: ${descriptions.join(', ')}.`;
    const remedy =
      'None of them can go on until the `waitMs` of one is over. Free one of the keys to end it now. To prevent it, ' +
      `lock all keys in one call, such as ${exampleCall}, or always in the same order.`;
    const since = now - Math.min(...cycle.map(({ startedAgoMs }) => startedAgoMs));
    return { kind: 'deadlock', severity: 'critical', since, title, sentence, remedy, keys, isHanging: true };
  });
}

/** Extends `path` by depth-first search until it leads back to `path[0]`. Returns undefined if there is no cycle. */
function findCycle(
  path: readonly BlockedCaller[],
  blockedCallers: readonly BlockedCaller[],
  visited: Set<BlockedCaller>,
): readonly BlockedCaller[] | undefined {
  const last = path.at(-1)!;
  for (const next of blockedCallers) {
    if (!next.heldKeys.includes(last.key)) continue;
    // The reports were written at different times. A caller holds its keys for as long as it waits, so the cycle is a
    // real deadlock only if all waits overlap in time.
    if (next === path[0]) {
      const areSimultaneous =
        Math.min(...path.map(({ startedAgoMs }) => startedAgoMs)) >
        Math.max(...path.map(({ observedAgoMs }) => observedAgoMs));
      if (areSimultaneous) return path;
    }
    if (visited.has(next)) continue;
    visited.add(next);
    const cycle = findCycle([...path, next], blockedCallers, visited);
    if (cycle !== undefined) return cycle;
  }
  return undefined;
}
