type Call = () => Promise<unknown>;

interface Scenario {
  /** Restores the data that the calls start with. */
  reset: Call;
  calls: [Call, Call];
  /** Returns all data that the calls change. */
  read: Call;
}

export async function expectNoRace({ reset, calls: [a, b], read }: Scenario, rounds = 20) {
  const resultOf = (call: Call) => call().catch(String); // An error also counts as a result.

  await reset();
  const aThenB = [await resultOf(a), await resultOf(b), await read()];
  await reset();
  const resultOfB = await resultOf(b);
  const bThenA = [await resultOf(a), resultOfB, await read()];

  for (let round = 0; round < rounds; round++) {
    await reset();
    const results = await Promise.all([resultOf(a), resultOf(b)]);
    expect([aThenB, bThenA]).toContainEqual([...results, await read()]);
  }
}
