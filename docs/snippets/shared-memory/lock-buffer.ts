import { isMainThread, Worker, workerData } from 'node:worker_threads';
import { SharedMemoryBackend } from 'nestjs-locked/shared-memory';

export const lockBuffer: SharedArrayBuffer = isMainThread
  ? SharedMemoryBackend.allocate()
  : workerData.lockBuffer;

export function startWorker(file: string | URL): Worker {
  return new Worker(file, { workerData: { lockBuffer } });
}
