// So that the code of this folder compiles without these packages. The slow test installs them, and uses their own
// types.
declare module 'murlock';
declare module 'redis-semaphore';
declare module '@sesamecare-oss/redlock' {
  export class Redlock {
    using<T>(keys: string[], durationMs: number, body: () => Promise<T>): Promise<T>;
  }
}
declare module '@verrou/core' {
  import type { SerializedLock } from '@verrou/core/types';

  interface Lock {
    run(body: () => Promise<void>): Promise<unknown>;
    acquireImmediately(): Promise<boolean>;
    release(): Promise<void>;
    serialize(): SerializedLock;
  }
  export class LockFactory {
    constructor(store: unknown, options?: object);
    createLock(key: string, ttl?: string): Lock;
    restoreLock(lock: SerializedLock): Lock;
  }
}
declare module '@verrou/core/drivers/redis';
declare module '@verrou/core/types' {
  export type SerializedLock = object;
}
// No test installs this package. test/integration/redis/nestjs-locks-migration.spec.ts provides a substitute.
declare module '@nestjs/locks' {
  export class LocksStorage {
    registerSource(source: object): void;
  }
}
