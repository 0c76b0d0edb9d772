import type { Clock } from '../../core/clock.js';
import { ResponseTimeouts } from '../../core/response-timeouts.js';
import type { Timer } from '../../core/utils/timer-heap.js';
import { createBackendClosedError } from '../../errors/lock-config.error.js';
import { NotSentError } from '../../errors/not-sent.error.js';
import type { CasStore, CasWrite, VersionedValue, WriteResult } from './cas-store.interface.js';
import { TurnFlusher } from '../../core/utils/turn-flusher.js';

/**
 * The priorities of requests, the highest first. A late renewal loses a lock, and a late release makes other callers
 * wait. Attempts and diagnostics have the priority `normal`.
 */
const PRIORITIES = ['renewal', 'release', 'normal'] as const;
export type RequestPriority = (typeof PRIORITIES)[number];

/** How many of the store's concurrent requests each priority must leave free for the higher priorities. */
const REQUESTS_TO_LEAVE_FREE: Readonly<Record<RequestPriority, number>> = { renewal: 0, release: 1, normal: 2 };
const DEFAULT_MAX_CONCURRENT_REQUESTS = 16;
const DEFAULT_MAX_BATCH_SIZE = 64;
/** How long a request may wait in the scheduler before it fails with a NotSentError, in milliseconds. */
const MAX_QUEUE_TIME_MS = 2_000;

/** A request that has not been sent yet. */
interface QueuedRequest {
  readonly priority: RequestPriority;
  /** Sends the request by itself, and resolves the caller's promise with the response. */
  readonly sendAlone: () => Promise<void>;
  readonly reject: (error: unknown) => void;
  timeout?: Timer;
}

/** A write that may share a call of `CasStore.writeBatch` with other writes. */
interface BatchableRequest extends QueuedRequest {
  readonly write: CasWrite;
  readonly resolve: (result: WriteResult) => void;
}

/**
 * Decides when the reads and writes of a CasBackend are sent to its store:
 * - At most `CasStore.maxConcurrentRequests` requests are in flight. The others wait here, in order of priority.
 * - Lower priorities never use all of that capacity, so a renewal does not wait for slow attempts to complete.
 * - Writes that are waiting at the same time are sent as one batch, if the store supports batches.
 * - A request that has waited for too long fails without being sent.
 *
 * An overloaded or stalled store therefore refuses new callers, while the locks that are held keep being renewed.
 */
export class RequestScheduler {
  private readonly queues: Readonly<Record<RequestPriority, Set<QueuedRequest>>> = {
    renewal: new Set(),
    release: new Set(),
    normal: new Set(),
  };
  /** The requests that were added since the last dispatch. They need a timeout only if that dispatch leaves them. */
  private readonly newRequests: QueuedRequest[] = [];
  private readonly timeouts: ResponseTimeouts;
  private readonly flusher: TurnFlusher;
  private requestsInFlight = 0;
  private isClosed = false;

  constructor(
    private readonly store: CasStore,
    clock: Clock,
  ) {
    this.timeouts = new ResponseTimeouts(clock);
    this.flusher = new TurnFlusher(clock, () => this.dispatch());
  }

  /** Schedules a call of `CasStore.read`. */
  read(key: string, priority: RequestPriority): Promise<VersionedValue | null> {
    return new Promise((resolve, reject) => {
      this.enqueue({ priority, reject, sendAlone: async () => resolve(await this.store.read(key)) });
    });
  }

  /** Schedules a write, which is sent with `CasStore.write` or `CasStore.writeBatch`. */
  write(write: CasWrite, priority: RequestPriority): Promise<WriteResult> {
    const { key, next, expected, notify, claimLifetimeMs } = write;
    return new Promise((resolve, reject) => {
      const sendAlone = async (): Promise<void> =>
        resolve(await this.store.write(key, next, expected, notify, claimLifetimeMs));
      const request: BatchableRequest = { priority, reject, sendAlone, write, resolve };
      this.enqueue(request);
    });
  }

  /** Rejects the requests that are waiting, and all later ones. */
  close(): void {
    this.isClosed = true;
    for (const priority of PRIORITIES) {
      for (const request of this.queues[priority]) {
        this.dequeue(request);
        request.reject(createBackendClosedError(this.store.name));
      }
    }
  }

  private enqueue(request: QueuedRequest): void {
    if (this.isClosed) {
      request.reject(createBackendClosedError(this.store.name));
      return;
    }
    this.queues[request.priority].add(request);
    this.newRequests.push(request);
    this.scheduleDispatch();
  }

  private dequeue(request: QueuedRequest): void {
    this.queues[request.priority].delete(request);
    this.timeouts.cancel(request.timeout);
  }

  /**
   * Dispatches at once if the store has no batches, after the current callback if a renewal is waiting, and otherwise
   * at the end of the turn.
   */
  private scheduleDispatch(): void {
    if (this.store.writeBatch === undefined) this.dispatch();
    else this.flusher.schedule(this.queues.renewal.size > 0);
  }

  /** Sends as many requests as the limits allow, and starts the timeouts of the new requests that have to wait. */
  private dispatch(): void {
    const { maxConcurrentRequests = DEFAULT_MAX_CONCURRENT_REQUESTS } = this.store;
    for (const priority of PRIORITIES) {
      const limit = Math.max(1, maxConcurrentRequests - REQUESTS_TO_LEAVE_FREE[priority]);
      for (const request of this.queues[priority]) {
        if (this.requestsInFlight >= limit) break;
        void this.send(request);
      }
    }
    for (const request of this.newRequests.splice(0)) {
      if (this.queues[request.priority].has(request)) this.startTimeout(request);
    }
  }

  private startTimeout(request: QueuedRequest): void {
    // The requests in flight and the caller's own timeout keep the process alive.
    request.timeout = this.timeouts.start(MAX_QUEUE_TIME_MS, false, () => {
      this.dequeue(request);
      const description = `earlier requests kept it waiting for ${MAX_QUEUE_TIME_MS} ms`;
      request.reject(new NotSentError(new Error(`the server is overloaded or does not respond: ${description}`)));
    });
  }

  /** Sends a request, together with the waiting writes that can share its batch. */
  private async send(request: QueuedRequest): Promise<void> {
    const batch = isBatchable(request) ? this.collectBatch(request) : [];
    const requests = batch.length > 1 ? batch : [request];
    for (const each of requests) this.dequeue(each);
    this.requestsInFlight += 1;
    try {
      await (batch.length > 1 ? this.sendBatch(batch) : request.sendAlone());
    } catch (error) {
      for (const { reject } of requests) reject(error);
    }
    this.requestsInFlight -= 1;
    if (PRIORITIES.some((priority) => this.queues[priority].size > 0)) this.scheduleDispatch();
  }

  /** Returns the waiting writes that have the priority and the kind of `first`, with at most one for each key. */
  private collectBatch(first: BatchableRequest): readonly BatchableRequest[] {
    const { maxBatchSize = DEFAULT_MAX_BATCH_SIZE } = this.store;
    if (this.store.writeBatch === undefined) return [first];
    const batch = new Map<string, BatchableRequest>();
    for (const request of this.queues[first.priority]) {
      if (!isBatchable(request) || !isSameKind(request.write, first.write) || batch.has(request.write.key)) continue;
      if (batch.set(request.write.key, request).size === maxBatchSize) break;
    }
    return [...batch.values()];
  }

  private async sendBatch(batch: readonly BatchableRequest[]): Promise<void> {
    const results = await this.store.writeBatch?.(batch.map(({ write }) => write));
    for (const [index, { priority, sendAlone, resolve, reject }] of batch.entries()) {
      const result = results?.[index];
      // Without the field `write`, the request is not batched again.
      if (result === undefined) this.enqueue({ priority, sendAlone, reject });
      else resolve(result);
    }
  }
}

/** Returns whether the request is an insertion, an update or a deletion that has not been in a batch yet. */
function isBatchable(request: QueuedRequest | BatchableRequest): request is BatchableRequest {
  return 'write' in request && (request.write.next !== null || request.write.expected !== null);
}

/** Returns whether both writes are insertions, both are updates, or both are deletions. */
function isSameKind(a: CasWrite, b: CasWrite): boolean {
  return (a.next === null) === (b.next === null) && (a.expected === null) === (b.expected === null);
}
