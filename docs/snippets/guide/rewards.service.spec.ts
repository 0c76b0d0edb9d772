import { ScheduleModule } from '@nestjs/schedule';
import { Test } from '@nestjs/testing';
import { LockModule } from 'nestjs-locked';
import { TestingBackend } from 'nestjs-locked/testing';
import { RewardsService } from './rewards.service.js';
import { WalletsRepository } from './wallets.repository.js';
import { WalletsService } from './wallets.service.js';

afterEach(() => {
  vi.useRealTimers();
});

it('pays one reward although two replicas are running', async () => {
  vi.useFakeTimers({ now: new Date('2026-12-24T02:59:59Z') });
  const backend = new TestingBackend();
  const repository = new WalletsRepository();
  await repository.setBalance(7, 100);
  for (let replica = 0; replica < 2; replica++) {
    const moduleRef = await Test.createTestingModule({
      imports: [ScheduleModule.forRoot(), LockModule.forRoot({ backend })],
      providers: [
        RewardsService,
        WalletsService,
        { provide: WalletsRepository, useValue: repository },
      ],
    }).compile();
    await moduleRef.init();
  }

  await vi.advanceTimersByTimeAsync(2_000);
  expect(await repository.getBalance(7)).toBe(101);
});
