/** How much a run measures. */
export interface RunSettings {
  /** Number of processes of each contender of an HTTP application. */
  readonly processes: number;
  /** Number of requests to a new process that do not count, because connections open and the engine compiles. */
  readonly warmUpRequests: number;
  /** Number of sections of a busy key on a database that a new replica runs first, for the same reason. */
  readonly warmUpSections: number;
  /** Number of requests to an application in one round. */
  readonly requests: number;
  /** Number of rounds of the scenarios without an HTTP application. */
  readonly rounds: number;
  /** Number of rounds before them that do not count. */
  readonly warmUps: number;
  readonly measurementMs: number;
}

/** The median of all samples, with the lowest and the highest. */
export interface Estimate {
  readonly value: number;
  readonly low: number;
  readonly high: number;
}

/** Returns a figure of a contender, for each round or process. */
export type Samples<Name extends string, Figure extends string> = (name: Name, figure: Figure) => readonly number[];

/**
 * Measures each contender once in every round, so that the machine is the same for all of them. Each round begins
 * with the next contender, because a measurement leaves caches behind for the one after it.
 */
export async function runRounds<Name extends string, Figure extends string>(
  contenders: readonly Name[],
  { rounds, warmUps }: Pick<RunSettings, 'rounds' | 'warmUps'>,
  measurement: (contender: Name) => Promise<Readonly<Record<Figure, number>>>,
): Promise<Samples<Name, Figure>> {
  const results = new Map<Name, Readonly<Record<Figure, number>>[]>(contenders.map((name) => [name, []]));
  for (let round = 0; round < warmUps + rounds; round += 1) {
    const first = round % contenders.length;
    for (const name of [...contenders.slice(first), ...contenders.slice(0, first)]) {
      const figures = await measurement(name);
      if (round >= warmUps) results.get(name)!.push(figures);
    }
  }
  return (name, figure) => results.get(name)!.map((figures) => figures[figure]);
}

export function estimate(samples: readonly number[]): Estimate {
  const sorted = samples.toSorted((a, b) => a - b);
  const middle = (sorted.length - 1) / 2;
  const value = (sorted[Math.floor(middle)]! + sorted[Math.ceil(middle)]!) / 2;
  return { value, low: sorted[0]!, high: sorted.at(-1)! };
}

/** Compares two contenders round by round, so that what the machine did to both in a round cancels out. */
export function ratio(samples: readonly number[], others: readonly number[]): Estimate {
  return estimate(samples.map((sample, round) => sample / others[round]!));
}

/** Subtracts the samples of another contender, paired as in `ratio`. */
export function difference(samples: readonly number[], others: readonly number[]): Estimate {
  return estimate(samples.map((sample, round) => sample - others[round]!));
}

export function sum(numbers: readonly number[]): number {
  return numbers.reduce((total, each) => total + each, 0);
}
