import 'reflect-metadata';
import { createRequire } from 'node:module';
import { Module, type Type } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { Redlock } from '@sesamecare-oss/redlock';
import { LockFactory } from '@verrou/core';
import { RedisStore } from '@verrou/core/drivers/redis';
import { Redis } from 'ioredis';
import { MurLockModule } from 'murlock';
import { LockModule } from 'nestjs-locked';
import { RedisBackend } from 'nestjs-locked/redis';
import { BalancesRepository } from './balances.repository.js';
import { Partner } from './partner.js';

interface Depositor {
  deposit(wallet: number, amount: number): Promise<void>;
}

/** A replica of an application: deposits 1 again and again until it is told to stop, and reports each deposit. */
const [version, redlockPackage = '@sesamecare-oss/redlock'] = process.argv.slice(2);
const url = process.env['REDIS_URL']!;
const { WalletsService } = (await import(`./${version}/wallets.service.js`)) as {
  readonly WalletsService: Type<Depositor>;
};

@Module({
  imports: [
    LockModule.forRootAsync({ useFactory: () => ({ backend: new RedisBackend({ url }) }) }),
    // With `blocking`, a busy machine does not make it give up.
    MurLockModule.forRoot({
      redisOptions: { url },
      wait: 10,
      maxAttempts: 1,
      blocking: true,
      logLevel: 'none',
    }),
  ],
  providers: [
    WalletsService,
    BalancesRepository,
    Partner,
    { provide: Redis, useFactory: () => new Redis(url) },
    { provide: Redlock, inject: [Redis], useFactory: openRedlock },
    { provide: LockFactory, inject: [Redis], useFactory: openVerrou },
  ],
})
class AppModule {}

const app = await NestFactory.createApplicationContext(AppModule, { logger: ['error'] });
const wallets = app.get<Depositor>(WalletsService);
const stop = new AbortController();
process.on('message', () => stop.abort());
process.on('disconnect', () => process.exit());
await Promise.all([depositUntilStopped(), depositUntilStopped()]);
await app.close();
process.exit();

async function depositUntilStopped(): Promise<void> {
  while (!stop.signal.aborted) {
    await wallets.deposit(7, 1);
    process.send!('deposited');
  }
}

function openVerrou(connection: Redis): LockFactory {
  return new LockFactory(new RedisStore({ connection }), { retry: { delay: 10 } });
}

/** The packages with the Redlock algorithm have the same class under different names. */
function openRedlock(redis: Redis): unknown {
  const loaded = createRequire(import.meta.url)(redlockPackage);
  const redlock = new (loaded.Redlock ?? loaded.default ?? loaded)([redis], {
    retryCount: -1,
    retryDelay: 10,
  });
  if (redlockPackage !== 'redlock4') return redlock;
  return {
    // redlock 4 has no `using`.
    async using(keys: string[], durationMs: number, body: () => Promise<void>) {
      const lock = await redlock.acquire(keys, durationMs);
      try {
        await body();
      } finally {
        await redlock.release(lock);
      }
    },
  };
}
