import { Test } from '@nestjs/testing';
import { LockModule, LockNotAcquiredError } from 'nestjs-locked';
import { TestingBackend } from 'nestjs-locked/testing';
import { WalletsRepository } from './wallets.repository.js';
import { WalletsService } from './wallets.service.js';

afterEach(() => {
  vi.useRealTimers();
});

it('stops waiting for a locked wallet after 20 seconds', async () => {
  vi.useFakeTimers();
  const backend = new TestingBackend();
  const moduleRef = await Test.createTestingModule({
    imports: [LockModule.forRoot({ backend })],
    providers: [WalletsService, WalletsRepository],
  }).compile();

  await backend.hold('wallet:7');
  const deposit = moduleRef.get(WalletsService).deposit(7, 5);
  await Promise.all([
    expect(deposit).rejects.toThrow(LockNotAcquiredError),
    vi.advanceTimersByTimeAsync(20_000),
  ]);
});
