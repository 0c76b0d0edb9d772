import { mutexCase } from '../conformance-case.js';

/** Claims leave the queue, and other claims stay. */
export const withdrawingCases = [
  mutexCase('a withdrawal returns true the first time, and false when it is repeated', async (trial) => {
    const key = await trial.mutexKey();
    const [here, there] = await trial.connectTwo();
    const holder = trial.claim(here, key);
    const waiter = trial.claim(there, key);
    await holder.holds();
    await waiter.waits(1);
    await waiter.withdraws();
    await waiter.cannotWithdraw();
    await holder.withdraws();
    await holder.cannotWithdraw();
    await trial.queueIs(key);
  }),

  mutexCase('the withdrawal of a claim that never joined removes no other claim', async (trial) => {
    const key = await trial.mutexKey();
    const [here, there] = await trial.connectTwo();
    const holder = trial.claim(here, key);
    const waiter = trial.claim(there, key);
    await trial.claim(here, key).cannotWithdraw();
    await holder.holds();
    await waiter.waits(1);
    for (const client of [here, there]) await trial.claim(client, key).cannotWithdraw();
    await trial.queueIs(key, holder, waiter);
    await holder.renews();
    await waiter.waits(1);
  }),

  mutexCase('the withdrawal of a waiter does not affect the holder', async (trial) => {
    const key = await trial.mutexKey();
    const [here, there] = await trial.connectTwo();
    const holder = trial.claim(here, key);
    const waiter = trial.claim(there, key);
    await holder.holds();
    await waiter.waits(1);
    await waiter.withdraws();
    await trial.queueIs(key, holder);
    await trial.claim(there, key).isRefused();
    await holder.renews();
    await holder.withdraws();
  }),

  mutexCase('the repeated withdrawal of a holder does not affect the next holder', async (trial) => {
    const key = await trial.mutexKey();
    const [here, there] = await trial.connectTwo();
    const first = trial.claim(here, key);
    const second = trial.claim(there, key);
    await first.holds();
    await second.waits(1);
    await first.withdraws();
    await second.holds();
    await first.cannotWithdraw();
    await trial.queueIs(key, second);
    await trial.claim(here, key).isRefused();
    await second.withdraws();
  }),

  mutexCase('a withdrawal that is sent before its attempt is answered leaves nothing in the queue', async (trial) => {
    const key = await trial.mutexKey();
    const [here, there] = await trial.connectTwo();
    for (let times = 0; times < 5; times += 1) await trial.claim(here, key).withdrawsDuringAttempt();
    await trial.queueIs(key);
    const holder = trial.claim(there, key);
    await holder.holds();
    for (let times = 0; times < 5; times += 1) await trial.claim(here, key).withdrawsDuringAttempt();
    await trial.queueIs(key, holder);
    await holder.renews();
  }),
];
