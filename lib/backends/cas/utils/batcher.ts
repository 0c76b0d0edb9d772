interface Waiting<Call, Answer> {
  readonly call: Call;
  resolve(answer: Answer): void;
  reject(error: unknown): void;
}

/**
 * Makes the calls of one turn of the event loop together. Many locks then cost one request and one transaction, and a
 * single one does not wait for others.
 */
export class Batches<Call, Answer> {
  private waiting: Waiting<Call, Answer>[] = [];

  /**
   * `make` returns the answers in the order of the calls. If it rejects, all of them do, unless `isOfOne`: then one of them has
   * failed and no other took effect, so each is made alone.
   */
  constructor(
    private readonly make: (calls: readonly Call[]) => Promise<readonly Answer[]>,
    private readonly maxCalls: number,
    private readonly isOfOne: (error: unknown) => boolean = () => false,
  ) {}

  add(call: Call): Promise<Answer> {
    return new Promise((resolve, reject) => {
      // After all promises of this turn.
      if (this.waiting.length === 0) process.nextTick(() => this.makeAll());
      this.waiting.push({ call, resolve, reject });
    });
  }

  private makeAll(): void {
    const { waiting } = this;
    this.waiting = [];
    for (let from = 0; from < waiting.length; from += this.maxCalls) {
      const batch = waiting.slice(from, from + this.maxCalls);
      this.make(batch.map(({ call }) => call)).then(
        (answers) => batch.forEach(({ resolve }, index) => resolve(answers[index]!)),
        (error: unknown) => {
          if (batch.length === 1 || !this.isOfOne(error)) batch.forEach(({ reject }) => reject(error));
          else batch.forEach(({ call, resolve, reject }) => this.make([call]).then(([own]) => resolve(own!), reject));
        },
      );
    }
  }
}
