import { SharedMemoryBackend } from 'nestjs-locked/shared-memory';
import { type SharedBackend } from './shared-backend.js';

const sharedMemory: SharedBackend = {
  threads: true,
  start: async () => ({ address: SharedMemoryBackend.allocate(), stop: async () => undefined }),
  connect: (buffer) => new SharedMemoryBackend({ buffer: buffer as SharedArrayBuffer }),
};
export default sharedMemory;
