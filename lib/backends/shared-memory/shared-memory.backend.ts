import { CasBackend } from '../cas/cas.backend.js';
import { allocateBuffer, type SharedMemorySizeOptions } from './buckets.js';
import { type SharedMemoryBackendOptions, SharedMemoryStore } from './shared-memory.store.js';

/**
 * Stores locks in memory that is shared between the worker threads of one process. Call
 * `SharedMemoryBackend.allocate()` once, and create a backend with that buffer in each thread:
 * `new SharedMemoryBackend({ buffer })`.
 *
 * The locks of a terminated worker stay held until their leases expire, like those of a crashed process. Choose a short
 * `leaseMs` to free those locks quickly.
 *
 * @experimental A minor version may change this API.
 */
export class SharedMemoryBackend extends CasBackend {
  /** @throws LockConfigError if an option is invalid. */
  constructor(options: SharedMemoryBackendOptions) {
    super({ store: new SharedMemoryStore(options), driftRatio: options.driftRatio });
  }

  /**
   * Allocates the shared buffer. Call this method once, and pass the result to all threads. With the default size, the
   * buffer takes 30 MB of address space, but the operating system commits only the pages that are used.
   *
   * @throws LockConfigError if a size is out of range.
   */
  static allocate(size: SharedMemorySizeOptions = {}): SharedArrayBuffer {
    return allocateBuffer(size);
  }
}
