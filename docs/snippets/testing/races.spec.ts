import { Test } from '@nestjs/testing';
import { LockModule } from 'nestjs-locked';
import { TestingBackend } from 'nestjs-locked/testing';
import { expectNoRace } from './expect-no-race.js';
import { WalletsRepository } from './wallets.repository.js';
import { WalletsService } from './wallets.service.js';

it('loses no concurrent deposit', async () => {
  const backend = new TestingBackend();
  const repository = new WalletsRepository();
  const startReplica = () =>
    Test.createTestingModule({
      imports: [LockModule.forRoot({ backend })],
      providers: [WalletsService, { provide: WalletsRepository, useValue: repository }],
    }).compile();
  const first = await startReplica();
  const second = await startReplica();

  for (const replica of [first, second]) {
    await expectNoRace({
      reset: () => repository.setBalance('ann', 100),
      calls: [
        () => first.get(WalletsService).deposit('ann', 10),
        () => replica.get(WalletsService).deposit('ann', 5),
      ],
      read: () => repository.getBalance('ann'),
    });
  }
  await Promise.all([first.close(), second.close()]);
});
