import { assertKnownOptions } from '../../core/utils/validate-options.js';
import { CasBackend } from '../cas/cas.backend.js';
import { allocate, type SharedMemorySize } from './buckets.js';
import { type SharedMemoryBackendOptions, SharedMemoryStore } from './shared-memory.store.js';

/**
 * Stores locks in memory that the worker threads of one process share. Each thread creates a store with the same
 * buffer: `new SharedMemoryBackend({ buffer })`.
 *
 * The locks of a terminated worker expire like those of a process that crashed, so choose a short `leaseMs`.
 */
export class SharedMemoryBackend extends CasBackend {
  /** @throws LockConfigError if an option is invalid. */
  constructor(options: SharedMemoryBackendOptions) {
    super({ store: new SharedMemoryStore(options), driftRatio: options.driftRatio });
  }

  /**
   * Allocates the memory. Call it once, and pass the result to all threads. The default size is 17 MB of address space,
   * of which the operating system provides only the part that is used.
   *
   * @throws LockConfigError if a size is out of range.
   */
  static allocate(size: SharedMemorySize = {}): SharedArrayBuffer {
    assertKnownOptions(size, { keys: true, bytesPerBucket: true });
    return allocate(size);
  }
}
