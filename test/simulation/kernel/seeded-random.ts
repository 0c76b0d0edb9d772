// A global is slow to reach from within a test, and these functions are called a million times.
const { floor, imul } = Math;

/** Random numbers that depend on the seed alone. */
export class SeededRandom {
  constructor(private state: number) {}

  /** Returns a number from 0 up to, but not including, 1. The algorithm is Mulberry32. */
  fraction(): number {
    this.state = (this.state + 0x6d2b79f5) | 0;
    let mixed = imul(this.state ^ (this.state >>> 15), 1 | this.state);
    mixed = (mixed + imul(mixed ^ (mixed >>> 7), 61 | mixed)) ^ mixed;
    return ((mixed ^ (mixed >>> 14)) >>> 0) / 2 ** 32;
  }

  chance(probability: number): boolean {
    return this.fraction() < probability;
  }

  below(limit: number): number {
    return floor(this.fraction() * limit);
  }

  oneOf<T>(...choices: readonly T[]): T {
    return choices[this.below(choices.length)]!;
  }

  /** Returns a copy of the items in random order. */
  shuffle<T>(items: readonly T[]): T[] {
    const rest = [...items];
    return items.flatMap(() => rest.splice(this.below(rest.length), 1));
  }
}
