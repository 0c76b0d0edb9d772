import { Injectable, type Provider } from '@nestjs/common';
import { Locked, LockService } from 'nestjs-locked';
import { NestLocksStore } from 'nestjs-locked/nestjs-locks';
import { RedisBackend } from 'nestjs-locked/redis';

/** Stands for the class of `@nestjs/locks`, which is not installed here. */
@Injectable()
export class LocksStorage {
  source: NestLocksStore | undefined;

  registerSource(source: NestLocksStore): void {
    this.source = source;
  }
}

export function lockStoreAt(url: string): Provider {
  // #region store
  const lockStore = {
    provide: NestLocksStore, // from 'nestjs-locked/nestjs-locks'
    inject: [LocksStorage], // from '@nestjs/locks'
    useFactory: (storage: LocksStorage) => new NestLocksStore(new RedisBackend({ url }), storage),
  };
  // #endregion
  return lockStore;
}

@Injectable()
export class Stock {
  // #region method
  // Before: this.locks.withLock(`stock:${sku}`, (lock) => …, { wait: '2s', ttl: '30s' })
  @Locked((sku: string) => `stock:${sku}`, { waitMs: 2_000, leaseMs: 30_000 })
  async count(sku: string): Promise<string> {
    return `counted ${sku} with the token ${LockService.current()!.fencingToken}`;
  }
  // #endregion
}

// #region token
export const converted = (token: number): bigint => BigInt(token) << 10n;
// #endregion
