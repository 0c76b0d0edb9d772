import { expect } from '@jest/globals';
// #region helper
type Call = () => Promise<unknown>;

/** Fails if two calls at once give answers or data that they never give one after the other. */
export async function expectOneAfterTheOther(
  { restore, calls: [a, b], read }: { restore: Call; calls: [Call, Call]; read: Call },
  rounds = 20,
): Promise<void> {
  const answer = (call: Call) => call().catch(String); // an error is an answer, too

  await restore();
  const first = [await answer(a), await answer(b), await read()];
  await restore();
  const answerOfB = await answer(b);
  const second = [await answer(a), answerOfB, await read()];

  for (let round = 0; round < rounds; round++) {
    await restore();
    const answers = await Promise.all([answer(a), answer(b)]);
    expect([first, second]).toContainEqual([...answers, await read()]);
  }
}
// #endregion
