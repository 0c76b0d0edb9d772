/** Lets at most `limit` calls be under way at a time. The others wait in line, in order of arrival. */
export class Turns {
  private underWay = 0;
  /** Those that wait, with how they begin. */
  private readonly line = new Map<object, () => void>();
  private isServing = false;

  constructor(private readonly limit: number) {}

  /** Calls `begin` now, or when it is its turn. Then `end` must be called, once. */
  take(caller: object, begin: () => void): void {
    this.line.set(caller, begin);
    this.serve();
  }

  /** Returns whether it was in line. */
  leave(caller: object): boolean {
    return this.line.delete(caller);
  }

  end(): void {
    this.underWay -= 1;
    this.serve();
  }

  /** It is a loop and no recursion, because each of them may end while it begins. */
  private serve(): void {
    if (this.isServing) return;
    this.isServing = true;
    try {
      for (const [caller, begin] of this.line) {
        if (this.underWay >= this.limit) break;
        this.line.delete(caller);
        this.underWay += 1;
        begin();
      }
    } finally {
      this.isServing = false;
    }
  }
}
