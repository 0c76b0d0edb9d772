import type { TaskRuntime } from '../../../core/api/lock-manager-internals.interface.js';
import type { RecordWriteResult, StoredRecord } from '../../../core/contract/record-store.interface.js';
import { LockConfigError } from '../../../errors/lock-config.error.js';
import { retry } from '../../../utils/retry.js';
import { JOB_PREFIX, type JobRecord, parseJobRecord, type RunEntry } from '../records/job-record.js';
import { isConfigError } from './job-reporter.js';
import { findWrittenPart, isOlder, type Transition, type Writer } from './job-transitions.js';
import type { OutageLog } from './outage-log.js';

/** Each conflict means that another replica has made progress, so this limit only guards against a faulty backend. */
const MAX_CONFLICTS = 50;

type Snapshot = Pick<StoredRecord, 'value' | 'version'>;

/** Returns the change to make, or undefined for none. It is called again after a conflict. */
export type Decision = (record: JobRecord, writer: Writer) => Transition | undefined;

/** What a `JobStore` needs from its job. */
export interface JobStoreDelegate {
  /** Returns the record to write if the stored one is missing or lost. `lastSeen` is undefined for a new job. */
  createOrRepair(lastSeen: JobRecord | undefined, writer: Writer): Transition;
  getTtlMs(record: JobRecord): number;
  /** Returns the `nextTick` with which a record is written. */
  getNextTick(record: JobRecord): number | undefined;
  /** Called with each intact record that was read or written. */
  onRecord(record: JobRecord): void;
  /** Called once for each transition that this replica has written. */
  onWritten(transition: Transition): void;
  onError(error: unknown): void;
}

/** Reads and changes the record of one job, one update at a time, and notices if the backend has lost that record. */
export class JobStore {
  /** The IDs of the runs that this store has started, until `forgetRun` is called. */
  private readonly ownRunIds = new Set<string>();
  private readonly recordName: string;
  private lastSeen: JobRecord | undefined;
  /** The last repair whose write had no response. It is reported if its epoch is read back. */
  private unansweredRepair: Transition | undefined;
  private lastUpdate: Promise<unknown> = Promise.resolve();
  private lastFailureTime = -Infinity;

  /** @param description The description of this process in the entries that it writes. */
  constructor(
    private readonly runtime: TaskRuntime,
    private readonly outages: OutageLog,
    jobName: string,
    private readonly description: string | undefined,
    private readonly delegate: JobStoreDelegate,
  ) {
    this.recordName = JOB_PREFIX + jobName;
  }

  /** The monotonic time at which a request last failed. */
  get lastFailureAt(): number {
    return this.lastFailureTime;
  }

  /** The runs of other replicas, according to the last record that was seen. */
  get otherRuns(): readonly RunEntry[] {
    return this.lastSeen?.running.filter(({ id }) => !this.ownRunIds.has(id)) ?? [];
  }

  forgetRun({ id }: RunEntry): void {
    this.ownRunIds.delete(id);
  }

  /**
   * Reads the record, creates or repairs it if necessary, and writes what `decide` returns. Resolves to the runs
   * that this replica has won. If it rejects, this replica has won none.
   *
   * @param isNeeded Called when the earlier updates have ended. If it returns false, no request is sent.
   */
  update(decide: Decision, isNeeded = (): boolean => true): Promise<readonly RunEntry[]> {
    const update = this.lastUpdate.then(() => (isNeeded() ? this.readAndWrite(decide) : []));
    this.lastUpdate = update.catch(() => undefined);
    return update;
  }

  private async readAndWrite(decide: Decision): Promise<readonly RunEntry[]> {
    // The decision uses the time before the read, so that a blocked event loop does not make a tick miss its deadline.
    const writer = this.createWriter();
    let stored: Snapshot | undefined = await this.send(() => this.runtime.backend.records.read(this.recordName));
    for (let conflicts = 0; conflicts < MAX_CONFLICTS; conflicts += 1) {
      const record = this.parseIfCurrent(stored);
      if (record === undefined) {
        stored = await this.createOrRepair(stored);
        continue;
      }
      const transition = decide(record, writer);
      if (transition === undefined) return [];
      const result = await this.retryWriteUntilAnswered(transition, stored?.version);
      if (result.ok) return this.handleWritten(transition);
      stored = result.current;
      // The conflict may have been with an earlier write of the same transition, whose response was lost.
      const current = this.parseIfCurrent(stored);
      const writtenPart = current && findWrittenPart(transition, current);
      if (writtenPart !== undefined) return this.handleWritten(writtenPart);
    }
    throw new Error(`the record ${this.recordName} keeps changing`);
  }

  /** Replaces a missing or lost record, and returns what is stored afterwards. */
  private async createOrRepair(stored: Snapshot | undefined): Promise<Snapshot | undefined> {
    const { lastSeen } = this;
    // A replica that has not noticed the loss may have moved the cursor further than this replica has seen it.
    const storedCursor = (stored && parseJobRecord(stored.value))?.cursor ?? 0;
    const known = lastSeen && { ...lastSeen, cursor: Math.max(lastSeen.cursor, storedCursor) };
    const transition = this.delegate.createOrRepair(known, this.createWriter());
    // A failed write is not repeated, because its cursor is safe only at the time of the decision.
    const result = await this.write(transition, stored?.version).catch((error: unknown) => {
      this.unansweredRepair = transition;
      throw error;
    });
    if (!result.ok) return result.current;
    this.handleWritten(transition);
    return result.version === undefined
      ? undefined
      : { value: JSON.stringify(transition.record), version: result.version };
  }

  /** Repeats a failed write that has new entries, because only its writer would run or report them. */
  private retryWriteUntilAnswered(transition: Transition, version: string | undefined): Promise<RecordWriteResult> {
    const { runtime } = this;
    const hasNewEntries = transition.started.length + transition.toReport.length > 0;
    return retry(runtime, () => this.write(transition, version), {
      // A permanent error ends the retries, unless an earlier write may have taken effect.
      shouldRetry: (error, failures) => hasNewEntries && (failures > 1 || !isConfigError(error)),
      beforeRetry: (error) => {
        if (runtime.hasClosed) throw error;
      },
    });
  }

  private write({ record }: Transition, version: string | undefined): Promise<RecordWriteResult> {
    const value = JSON.stringify({ ...record, nextTick: this.delegate.getNextTick(record) });
    const content = { value, ttlMs: this.delegate.getTtlMs(record) };
    return this.send(() => this.runtime.backend.records.write(this.recordName, content, version));
  }

  private handleWritten(transition: Transition): readonly RunEntry[] {
    for (const { id } of transition.started) this.ownRunIds.add(id);
    this.remember(transition.record);
    this.delegate.onWritten(transition);
    return transition.started;
  }

  /**
   * Parses and remembers a record. Returns undefined if it is missing, or older than the last one that was seen.
   *
   * @throws LockConfigError if the record has an unknown format.
   */
  private parseIfCurrent(stored: Snapshot | undefined): JobRecord | undefined {
    if (stored === undefined) return undefined;
    const record = parseJobRecord(stored.value);
    if (record === undefined) {
      const error = new LockConfigError(
        `This replica does not run the job, because its record ${this.recordName} has an unknown format. Use the ` +
          'same version of nestjs-locked on all replicas.',
      );
      this.delegate.onError(error);
      throw error;
    }
    if (this.lastSeen !== undefined && isOlder(record, this.lastSeen)) return undefined;
    this.remember(record);
    const repair = this.unansweredRepair;
    this.unansweredRepair = undefined;
    if (repair?.record.epoch === record.epoch) this.delegate.onWritten(repair);
    return record;
  }

  private remember(record: JobRecord): void {
    this.lastSeen = record;
    this.delegate.onRecord(record);
  }

  private async send<T>(request: () => Promise<T>): Promise<T> {
    const sentAt = this.runtime.clock.wall();
    try {
      if (this.runtime.hasClosed) throw new Error('the lock service is closed');
      return await this.runtime.withTimeout(request);
    } catch (error) {
      this.lastFailureTime = this.runtime.clock.now();
      if (!isConfigError(error)) this.outages.recordFailure(sentAt);
      this.delegate.onError(error);
      throw error;
    }
  }

  private createWriter(): Writer {
    const { clock, random } = this.runtime;
    return {
      now: Math.floor(clock.wall()),
      process: this.description,
      ownRunIds: this.ownRunIds,
      createId: () => random.id(),
      getOutageMs: (time) => this.outages.getOutageMs(time),
    };
  }
}
