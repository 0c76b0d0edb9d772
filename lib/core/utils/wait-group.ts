/** Counts work that a shutdown waits for. */
export class Unfinished {
  count = 0;
  private readonly waiting: (() => void)[] = [];

  /** Counts one more, until `end` of the result is called. */
  begin(): this {
    this.count += 1;
    return this;
  }

  end(): void {
    this.count -= 1;
    if (this.count === 0 && this.waiting.length > 0) for (const resolve of this.waiting.splice(0)) resolve();
  }

  async none(): Promise<void> {
    while (this.count > 0) await new Promise<void>((resolve) => void this.waiting.push(resolve));
  }
}
