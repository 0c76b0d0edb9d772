// #region shared-memory
import { isMainThread, Worker, workerData } from 'node:worker_threads';
import { Module } from '@nestjs/common';
import { LockModule } from 'nestjs-locked';
import { CasBackend } from 'nestjs-locked/cas';
import { SharedMemoryStore } from 'nestjs-locked/cas/shared-memory';

const buffer: SharedArrayBuffer = isMainThread ? SharedMemoryStore.allocate() : workerData.locks;

export const startWorker = (file: string): Worker => new Worker(file, { workerData: { locks: buffer } });

@Module({
  imports: [
    LockModule.forRootAsync({
      useFactory: () => {
        const store = new SharedMemoryStore({ buffer });
        return { backend: new CasBackend({ store }) };
      },
    }),
  ],
})
export class AppModule {}
// #endregion
