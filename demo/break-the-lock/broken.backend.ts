import { type BackendClaim, type LockBackend } from 'nestjs-locked/backend';
import { MemoryBackend } from 'nestjs-locked/memory';

/** A lock that does not lock: each claim is granted at once. Only the fencing tokens rise, as with a real backend. */
export class BrokenBackend implements LockBackend {
  readonly name = 'broken';
  readonly records = new MemoryBackend().records;
  private sequence = BigInt(Date.now()) * 1_000n;

  claim(): BackendClaim {
    return {
      attempt: () => ({ held: true, sequence: (this.sequence += 1n), leaseMs: 60_000 }),
      renew: () => 'renewed',
      withdraw: () => true,
    };
  }

  async inspect(): Promise<[]> {
    return [];
  }

  async *list(): AsyncIterable<string> {}

  async evict(): Promise<boolean> {
    return false;
  }
}
