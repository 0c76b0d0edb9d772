// #region shared-memory
import { isMainThread, Worker, workerData } from 'node:worker_threads';
import { Module } from '@nestjs/common';
import { LockModule } from 'nestjs-locked';
import { SharedMemoryBackend } from 'nestjs-locked/shared-memory';

const buffer: SharedArrayBuffer = isMainThread ? SharedMemoryBackend.allocate() : workerData.locks;

export const startWorker = (file: string): Worker => new Worker(file, { workerData: { locks: buffer } });

@Module({
  imports: [
    LockModule.forRootAsync({
      useFactory: () => ({ backend: new SharedMemoryBackend({ buffer }) }),
    }),
  ],
})
export class AppModule {}
// #endregion
