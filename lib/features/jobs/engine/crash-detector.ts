import type { TaskRuntime } from '../../../core/api/lock-manager-internals.interface.js';
import { sleep } from '../../../utils/sleep.js';
import { GRACE_PERIOD_MS, HEARTBEAT_TIMEOUT_MS, type RunEntry } from '../records/job-record.js';
import type { JobStore } from './job-store.js';
import { readHeartbeat } from './run-heartbeat.js';

/** How often the runs of other replicas are checked. */
export const POLL_INTERVAL_MS = 5_000;
/**
 * A run counts as crashed after this many consecutive polls that find no heartbeat. The normal limit is low, because
 * the polling replica may soon stop too. The extended limit applies after a failed poll, because the replica that runs
 * the job may also have lost its connection. It also applies while the run is younger than `HEARTBEAT_TIMEOUT_MS`,
 * because the first heartbeat may not have arrived yet.
 */
const MAX_SILENT_POLLS = { normal: 2, extended: 7 };

/** What the polls have found out about one run. */
interface Observation {
  silentPolls: number;
  /** Whether a poll has failed since the last heartbeat. */
  hasPollFailed: boolean;
  ranMs: number | undefined;
}

/** Polls the heartbeats of the runs that other replicas have in progress for one job. */
export class CrashDetector {
  private observations = new Map<string, Observation>();
  private isPolling = false;

  /**
   * @param signal Ends the polls.
   * @param onSilentRun Records the crash, provided that the run is still in the job's record.
   */
  constructor(
    private readonly runtime: TaskRuntime,
    private readonly store: JobStore,
    private readonly signal: AbortSignal,
    private readonly onSilentRun: (run: RunEntry, ranMs: number | undefined) => Promise<void>,
  ) {}

  /** Starts to poll if another replica has a run in progress. The polls end when there is none. */
  watch(): void {
    if (this.isPolling || this.store.otherRuns.length === 0) return;
    this.isPolling = true;
    void this.runtime.runDetached(async () => {
      while (this.store.otherRuns.length > 0 && (await sleep(this.runtime, POLL_INTERVAL_MS, this.signal)))
        await this.poll().catch(() => this.recordFailedPoll());
      this.isPolling = false;
    });
  }

  private async poll(): Promise<void> {
    const { runtime, store } = this;
    // The read of the job's record comes first, so that the runs that have ended need no request.
    await store.update(() => undefined);
    const runs = store.otherRuns.map((run) => ({ run, observation: this.getObservation(run) }));
    this.observations = new Map(runs.map(({ run, observation }) => [run.id, observation]));
    const heartbeats = await Promise.all(runs.map(({ run }) => readHeartbeat(runtime, run)));
    for (const [index, { run, observation }] of runs.entries()) {
      const { isFresh = false, ranMs = observation.ranMs } = heartbeats[index] ?? {};
      observation.ranMs = ranMs;
      observation.silentPolls = isFresh ? 0 : observation.silentPolls + 1;
      observation.hasPollFailed &&= !isFresh;
      // Until a heartbeat was seen, only `startedAt` tells the age of the run, and it may come from a slower clock.
      const clockErrorMs = ranMs === undefined ? GRACE_PERIOD_MS : 0;
      const isYoung = runtime.clock.wall() - run.startedAt < HEARTBEAT_TIMEOUT_MS + clockErrorMs;
      const limit = MAX_SILENT_POLLS[observation.hasPollFailed || isYoung ? 'extended' : 'normal'];
      if (observation.silentPolls >= limit) await this.onSilentRun(run, ranMs);
    }
  }

  private recordFailedPoll(): void {
    for (const run of this.store.otherRuns)
      this.observations.set(run.id, { ...this.getObservation(run), silentPolls: 0, hasPollFailed: true });
  }

  /** A run that is first seen shortly after a failed request may be recovering from the same outage. */
  private getObservation({ id }: RunEntry): Observation {
    const hasPollFailed = this.runtime.clock.now() - this.store.lastFailureAt < HEARTBEAT_TIMEOUT_MS;
    return this.observations.get(id) ?? { silentPolls: 0, hasPollFailed, ranMs: undefined };
  }
}
