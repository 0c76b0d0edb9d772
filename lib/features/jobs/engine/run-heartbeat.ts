import type { TaskRuntime } from '../../../core/api/lock-manager-internals.interface.js';
import { overwriteRecord } from '../../../core/contract/overwrite-record.js';
import type { RecordContent } from '../../../core/contract/record-store.interface.js';
import { sleep } from '../../../utils/sleep.js';
import { getRunRecordName, HEARTBEAT_TIMEOUT_MS, type RunEntry } from '../records/job-record.js';

const HEARTBEAT_INTERVAL_MS = 2_500;

/** The latest heartbeat of a run. */
export interface Heartbeat {
  /** Whether the heartbeat is younger than `HEARTBEAT_TIMEOUT_MS`. A backend may keep it for longer. */
  readonly isFresh: boolean;
  /** How long the run had lasted when it sent the heartbeat. This number is the value of the record. */
  readonly ranMs: number;
}

/**
 * Sends heartbeats for a run until the signal aborts, and then deletes their record. A run that ends within the first
 * interval sends none. Errors are ignored, because the next heartbeat restores the record.
 */
export async function sendHeartbeats(runtime: TaskRuntime, run: RunEntry, signal: AbortSignal): Promise<void> {
  const { backend, clock } = runtime;
  const startedAt = clock.now();
  let version: string | undefined;
  const write = async (content: RecordContent | undefined): Promise<void> => {
    const send = () => overwriteRecord(backend.records, getRunRecordName(run), content, version);
    version = await runtime.withTimeout(send).catch(() => version);
  };
  while ((await sleep(runtime, HEARTBEAT_INTERVAL_MS, signal)) && !runtime.hasClosed)
    await write({ value: String(Math.round(clock.now() - startedAt)), ttlMs: HEARTBEAT_TIMEOUT_MS });
  if (version !== undefined && !runtime.hasClosed) await write(undefined);
}

/** Returns undefined if the run has no heartbeat. */
export async function readHeartbeat(runtime: TaskRuntime, run: RunEntry): Promise<Heartbeat | undefined> {
  const stored = await runtime.withTimeout(() => runtime.backend.records.read(getRunRecordName(run)));
  return stored && { isFresh: stored.ageMs < HEARTBEAT_TIMEOUT_MS, ranMs: Number(stored.value) };
}
