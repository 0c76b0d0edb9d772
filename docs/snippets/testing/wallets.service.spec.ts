import { Test } from '@nestjs/testing';
import { LockModule, LockNotAcquiredError } from 'nestjs-locked';
import { TestingBackend } from 'nestjs-locked/testing';
import { WalletsRepository } from './wallets.repository.js';
import { WalletsService } from './wallets.service.js';

it('rejects a deposit while the wallet is locked', async () => {
  const backend = new TestingBackend();
  const moduleRef = await Test.createTestingModule({
    imports: [LockModule.forRoot({ backend, waitMs: 0 })],
    providers: [WalletsService, WalletsRepository],
  }).compile();
  const wallets = moduleRef.get(WalletsService);

  const lock = await backend.hold('wallet:7');
  await expect(wallets.deposit(7, 5)).rejects.toThrow(LockNotAcquiredError);

  await lock.release();
  expect(await wallets.deposit(7, 5)).toBe(5);
  await moduleRef.close();
});
