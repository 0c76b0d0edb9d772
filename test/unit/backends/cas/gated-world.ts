import { type BackendClaim, CasBackend, type CasStore, type ClaimRequest } from '../../../../lib/entries/backend.js';
import { withEdits } from '../../../support/backends/with-edits.js';
import { VirtualClock } from '../../../support/time/virtual-clock.js';
import { createAgelessStore, GatedStore } from './gated-store.js';

export const LEASE = 1_000;

export interface GatedProcess {
  readonly gate: GatedStore;
  readonly backend: CasBackend;
  /** Returns an exclusive claim on the key `a`, with a lease of `LEASE`. */
  readonly claim: (id: string, request?: Partial<ClaimRequest>) => BackendClaim;
}

/** Processes on one store, each with a GatedStore of its own in between. No time passes during a request. */
export class GatedWorld {
  readonly clock = new VirtualClock();
  readonly store: CasStore;

  /** With `hasEdits`, the store applies edits, and its notifications have a head. */
  constructor({ hasEdits = false } = {}) {
    this.store = hasEdits ? withEdits(createAgelessStore()) : createAgelessStore();
  }

  process(driftRatio = 0.01): GatedProcess {
    const gate = new GatedStore(this.store);
    const random = { id: () => 'unused', fraction: () => 0.5 };
    const backend = new CasBackend({ store: gate, driftRatio }, { clock: this.clock, random });
    return {
      gate,
      backend,
      claim: (id, request) => backend.claim({ key: 'a', id, maxHolders: 1, leaseMs: LEASE, ...request }),
    };
  }

  /** Returns a claim of a process of its own, which has joined the queue. */
  async join(id: string, request?: Partial<ClaimRequest>): Promise<BackendClaim> {
    const claim = this.process().claim(id, request);
    await claim.attempt({ enqueue: true });
    return claim;
  }

  /** Returns the ids of the stored claims. */
  async queue(): Promise<string[]> {
    const entries = await new CasBackend({ store: this.store }, { clock: this.clock }).inspect('a');
    return entries.map(({ id }) => id);
  }
}

/** Returns a promise for a `Fault` of `GatedStore.next`, and the function that resolves it. */
export function gateThatOpens(): { opens: Promise<void>; open: () => void } {
  let open!: () => void;
  const opens = new Promise<void>((resolve) => (open = resolve));
  return { opens, open };
}
