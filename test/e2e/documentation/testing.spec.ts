import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it, jest } from '@jest/globals';
import { LockService } from 'nestjs-locked';
import { attachLockService, NoopLockService, TestingBackend } from 'nestjs-locked/testing';
import { expectNoRace } from '../../../docs/snippets/guide/expect-no-race.js';
import { WalletsRepository } from '../../../docs/snippets/guide/wallets.repository.js';
import { WalletsService } from '../../../docs/snippets/guide/wallets.service.js';

// The page shows tests for Vitest, and says that they run in Jest with `jest` in place of `vi`.
Object.assign(globalThis, { vi: jest });

const folder = join(import.meta.dirname, '../../../docs/snippets/guide');
for (const file of readdirSync(folder).filter((name) => name.endsWith('.spec.ts'))) {
  await import(join(folder, file));
}

it('a lock that a test has not released blocks the next test with that backend, and no other', async () => {
  const shared = new TestingBackend();
  const first = new LockService({ backend: shared });
  await first.acquire('wallet:7', { leaseMs: 600_000 });
  await first.close();

  const next = [shared, new TestingBackend()].map((backend) => new LockService({ backend }));
  const locks = await Promise.all(next.map((service) => service.tryAcquire('wallet:7')));
  expect(locks.map((lock) => lock?.held)).toEqual([undefined, true]);
  await Promise.all(next.map((service) => service.close()));
});

describe('expectNoRace of docs/testing.md', () => {
  it.each([
    ['without locks', () => new NoopLockService()],
    ['if each replica has its own locks', () => new LockService({ backend: new TestingBackend() })],
  ])('finds a lost deposit in the first round, %s', async (_name, createLockService) => {
    const repository = new WalletsRepository();
    const startReplica = (): WalletsService => attachLockService(new WalletsService(repository), createLockService());
    const [first, second] = [startReplica(), startReplica()];
    const comparison = expectNoRace(
      {
        reset: () => repository.setBalance(7, 100),
        calls: [() => first.deposit(7, 10), () => second.deposit(7, 5)],
        read: () => repository.getBalance(7),
      },
      1,
    );
    await expect(comparison).rejects.toThrow('toContainEqual');
  });
});
