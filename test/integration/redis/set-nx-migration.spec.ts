import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { ConflictException, Injectable, type Type } from '@nestjs/common';
import { Redis } from 'ioredis';
import { LockBackendError, Locked, LockNotAcquiredError } from 'nestjs-locked';
import { RedisBackend } from 'nestjs-locked/redis';
import { BalancesRepository } from '../../../docs/snippets/migration/set-nx/balances.repository.js';
import { WalletsService as During } from '../../../docs/snippets/migration/set-nx/wallets.service.js';
import { createRootModule } from '../../support/applications/create-root-module.js';
import { withApplication } from '../../support/repository/documentation.js';
import { type RedisServer, startRedisServer } from '../../support/servers/redis-server.js';
import { until } from '../../support/time/until.js';

type Wallets = Pick<During, 'deposit'>;

/** The code before the first deploy, which has only the old lock. */
@Injectable()
class Before {
  constructor(
    private readonly redis: Redis,
    private readonly balances: BalancesRepository,
  ) {}

  async deposit(wallet: number, amount: number): Promise<void> {
    if (!(await this.redis.set(`lock:${wallet}`, 'old', 'PX', 120_000, 'NX'))) throw new ConflictException();
    try {
      await this.balances.write(wallet, (await this.balances.read(wallet)) + amount);
    } finally {
      await this.redis.del(`lock:${wallet}`);
    }
  }
}

/** The code of the second deploy, which has only the new lock. */
@Injectable()
class After {
  constructor(private readonly balances: BalancesRepository) {}

  @Locked((wallet: number) => `wallet:${wallet}`, { waitMs: 0 })
  async deposit(wallet: number, amount: number): Promise<void> {
    await this.balances.write(wallet, (await this.balances.read(wallet)) + amount);
  }
}

/** One balance, whose next write can be delayed. */
class Balances extends BalancesRepository {
  balance = 100;
  beforeNextWrite: (() => Promise<void>) | undefined;

  async read(): Promise<number> {
    return this.balance;
  }

  async write(_wallet: number, balance: number): Promise<void> {
    const delay = this.beforeNextWrite;
    this.beforeNextWrite = undefined;
    await delay?.();
    this.balance = balance;
  }
}

const versions = { before: Before, during: During, after: After };
let server: RedisServer;
let redis: Redis;

beforeAll(async () => {
  server = await startRedisServer();
  redis = new Redis(server.url);
});
afterAll(async () => {
  redis?.disconnect();
  await server?.stop();
});

describe('"From SET NX" of docs/migration/README.md', () => {
  it.each([
    ['before', 'during', ConflictException],
    ['during', 'before', ConflictException],
    ['during', 'during', LockNotAcquiredError],
    ['during', 'after', LockNotAcquiredError],
    ['after', 'during', LockNotAcquiredError],
  ] as const)('a holder with the code "%s" excludes the code "%s" until it ends', async (first, second, error) => {
    const result = await overlapDeposits(versions[first], versions[second]);
    expect(result).toEqual({ refusal: expect.any(error), balance: 115 });
  });

  it('loses a deposit without the first deploy', async () => {
    expect(await overlapDeposits(Before, After)).toEqual({ refusal: undefined, balance: 110 });
  });
});

/** Deposits 5 between the read and the write of a deposit of 10. If that is refused, deposits the 5 afterwards. */
async function overlapDeposits(first: Type<Wallets>, second: Type<Wallets>): Promise<object> {
  const balances = new Balances();
  let refusal: unknown;
  await withReplica(first, balances, (holder) =>
    withReplica(second, balances, async (other) => {
      // With `waitMs: 0`, Redis has one second to answer. A call that took longer has not started, and is repeated.
      balances.beforeNextWrite = async () => {
        do refusal = await other.deposit(7, 5).catch((error: unknown) => error);
        while (refusal instanceof LockBackendError);
      };
      await until('the holder has deposited', () => holder.deposit(7, 10).then(() => true));
      expect(await redis.exists('lock:7')).toBe(0);
      if (refusal === undefined) return;
      await until('the other replica has deposited', () => other.deposit(7, 5).then(() => true));
    }),
  );
  return { refusal, balance: balances.balance };
}

function withReplica(service: Type<Wallets>, balances: Balances, use: (wallets: Wallets) => Promise<void>) {
  const providers = [service, { provide: Redis, useValue: redis }, { provide: BalancesRepository, useValue: balances }];
  const backend = new RedisBackend({ url: server.url, commandTimeoutMs: 60_000 });
  const module = createRootModule({ providers }, { backend, leaseMs: 120_000 });
  return withApplication(module, (app) => use(app.get(service)));
}
