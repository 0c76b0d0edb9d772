interface PendingRequest<Request, Result> {
  readonly request: Request;
  resolve(result: Result): void;
  reject(error: unknown): void;
}

/**
 * Collects the requests of one turn of the event loop, and sends them in batches. Concurrent requests share one round
 * trip and one transaction, and a lone request is not delayed.
 */
export class Batcher<Request, Result> {
  private pending: PendingRequest<Request, Result>[] = [];

  /**
   * @param sendBatch Sends a batch, and returns the results in the order of the requests. If it rejects, all requests
   * of the batch are rejected.
   * @param shouldRetryIndividually Returns true if the error was caused by just one of the requests, and no request of
   * the batch has taken effect. Each request is then sent again by itself.
   */
  constructor(
    private readonly sendBatch: (requests: readonly Request[]) => Promise<readonly Result[]>,
    private readonly maxBatchSize: number,
    private readonly shouldRetryIndividually: (error: unknown) => boolean = () => false,
  ) {}

  add(request: Request): Promise<Result> {
    return new Promise((resolve, reject) => {
      // When called from a promise callback, `nextTick` runs after all other pending promise callbacks.
      if (this.pending.length === 0) process.nextTick(() => this.flush());
      this.pending.push({ request, resolve, reject });
    });
  }

  private flush(): void {
    const { pending } = this;
    this.pending = [];
    for (let start = 0; start < pending.length; start += this.maxBatchSize) {
      const batch = pending.slice(start, start + this.maxBatchSize);
      this.sendBatch(batch.map(({ request }) => request)).then(
        (results) => batch.forEach(({ resolve }, index) => resolve(results[index]!)),
        (error: unknown) => {
          if (batch.length === 1 || !this.shouldRetryIndividually(error)) batch.forEach(({ reject }) => reject(error));
          else
            batch.forEach(({ request, resolve, reject }) =>
              this.sendBatch([request]).then(([result]) => resolve(result!), reject),
            );
        },
      );
    }
  }
}
