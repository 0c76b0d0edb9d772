import { Test } from '@nestjs/testing';
import { LockService } from 'nestjs-locked';
import { NoopLockService } from 'nestjs-locked/testing';
import { WalletsRepository } from './wallets.repository.js';
import { WalletsService } from './wallets.service.js';

it('adds the amount to the balance', async () => {
  const moduleRef = await Test.createTestingModule({
    providers: [
      WalletsService,
      WalletsRepository,
      { provide: LockService, useValue: new NoopLockService() },
    ],
  }).compile();

  expect(await moduleRef.get(WalletsService).deposit(7, 5)).toBe(5);
});
