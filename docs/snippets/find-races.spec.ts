import { expect, it } from '@jest/globals';
import { Module } from '@nestjs/common';
import { LOCK_MODULE_OPTIONS, LockModule, LockService } from 'nestjs-locked';
import { TestingBackend, NoopLockService } from 'nestjs-locked/testing';
import { Balances } from './balances.js';
import { expectOneAfterTheOther } from './one-after-the-other.js';
import { Wallets } from './quick-start.js';

/** All replicas use it, as they would use one database. */
const balances = new Balances();

@Module({
  imports: [LockModule.forRoot({ backend: new TestingBackend() })],
  providers: [Wallets, { provide: Balances, useValue: balances }],
})
class AppModule {}

// #region test
import { Test } from '@nestjs/testing';

it('changes a wallet one after the other', async () => {
  const startReplica = () => Test.createTestingModule({ imports: [AppModule] }).compile();
  const [one, other] = [await startReplica(), await startReplica()];
  const writes = [(wallets: Wallets) => wallets.withdraw('ann', 10), (wallets: Wallets) => wallets.deposit('ann', 5)];
  for (const a of writes) {
    for (const b of writes) {
      for (const replica of [one, other]) {
        await expectOneAfterTheOther({
          restore: () => balances.write('ann', 10), // in your database
          calls: [() => a(one.get(Wallets)), () => b(replica.get(Wallets))],
          read: () => balances.read('ann'),
        });
      }
    }
  }
});
// #endregion

const replica = () => Test.createTestingModule({ imports: [AppModule] });

it.each([
  ['without locks', () => replica().overrideProvider(LockService).useValue(new NoopLockService())],
  ['if each replica has its own locks', () => replica().overrideProvider(LOCK_MODULE_OPTIONS).useValue({})],
])('finds in the first round that money is spent twice, %s', async (_name, changed) => {
  const [one, other] = [await changed().compile(), await changed().compile()];
  const comparison = expectOneAfterTheOther(
    {
      restore: () => balances.write('ann', 10),
      calls: [() => one.get(Wallets).withdraw('ann', 10), () => other.get(Wallets).withdraw('ann', 10)],
      read: () => balances.read('ann'),
    },
    1,
  );
  await expect(comparison).rejects.toThrow('toContainEqual');
});
