import { Test, type TestingModule } from '@nestjs/testing';
import { LockModule, LockNotAcquiredError } from 'nestjs-locked';
import { TestingBackend } from 'nestjs-locked/testing';
import { WalletsRepository } from './wallets.repository.js';
import { WalletsService } from './wallets.service.js';

describe('WalletsService', () => {
  let backend: TestingBackend;
  let moduleRef: TestingModule;

  async function createService(waitMs: number): Promise<WalletsService> {
    backend = new TestingBackend();
    moduleRef = await Test.createTestingModule({
      imports: [LockModule.forRoot({ backend, waitMs })],
      providers: [WalletsService, WalletsRepository],
    }).compile();
    return moduleRef.get(WalletsService);
  }

  afterEach(() => moduleRef.close());

  it('loses no concurrent deposit', async () => {
    const wallets = await createService(20_000);
    const balances = await Promise.all([wallets.deposit(7, 10), wallets.deposit(7, 5)]);
    expect(balances).toEqual([10, 15]);
  });

  it('rejects a deposit while the wallet is locked', async () => {
    const wallets = await createService(0);
    const lock = await backend.hold('wallet:7');
    await expect(wallets.deposit(7, 5)).rejects.toThrow(LockNotAcquiredError);
    await lock.release();
  });
});
