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
      reset: () => repository.setBalance(7, 100),
      calls: [
        () => first.get(WalletsService).deposit(7, 10),
        () => replica.get(WalletsService).deposit(7, 5),
      ],
      read: () => repository.getBalance(7),
    });
  }
  await Promise.all([first.close(), second.close()]);
});
