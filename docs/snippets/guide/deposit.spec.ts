import { attachLockService, NoopLockService } from 'nestjs-locked/testing';
import { WalletsRepository } from './wallets.repository.js';
import { WalletsService } from './wallets.service.js';

it('adds the amount to the balance', async () => {
  const wallets = new WalletsService(new WalletsRepository());
  attachLockService(wallets, new NoopLockService());

  expect(await wallets.deposit(7, 5)).toBe(5);
});
