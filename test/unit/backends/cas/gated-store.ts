import {
  type CasStore,
  type CasWrite,
  type VersionedValue,
  type WriteResult,
} from '../../../../lib/entries/backend.js';
import { MemoryStore } from '../../../support/backends/memory.store.js';

type Call = 'read' | 'write' | 'edit';

/** When a call is executed and when it is answered. Default: at once. */
export interface Fault {
  readonly executeAfter?: Promise<unknown>;
  readonly respondAfter?: Promise<unknown>;
  /** Rejects at once, although the call is executed. */
  readonly rejectsEarly?: boolean;
  /** Rejects with this error, and the call is not executed. */
  readonly error?: Error;
}

/** Counts the calls on a store, and lets a test delay them. */
export class GatedStore implements CasStore {
  readonly name = 'gated';
  readonly calls: Call[] = [];
  private readonly faults: { readonly call: Call; readonly fault: Fault }[] = [];
  /** Exists only if the real store has edits. */
  readonly edit?: NonNullable<CasStore['edit']>;
  /** Whether the notifications of the real store arrive. */
  notifications = true;
  /** The callbacks of the running calls of `watch`. */
  readonly watchers = new Set<(head?: Uint8Array) => void>();

  constructor(private readonly delegate: CasStore = createAgelessStore()) {
    const edit = delegate.edit?.bind(delegate);
    if (edit !== undefined) this.edit = (request) => this.send('edit', () => edit(request));
  }

  /** Sets the fault of the next call of this kind that has none yet. */
  next(call: Call, fault: Fault): void {
    this.faults.push({ call, fault });
  }

  read(key: string): Promise<VersionedValue | null> {
    return this.send('read', () => this.delegate.read(key));
  }

  write(write: CasWrite): Promise<WriteResult> {
    return this.send('write', () => this.delegate.write(write));
  }

  watch(key: string, onChange: (head?: Uint8Array) => void): () => void {
    const unwatch = this.delegate.watch!(key, (head) => this.notifications && onChange(head));
    this.watchers.add(onChange);
    return () => {
      this.watchers.delete(onChange);
      unwatch();
    };
  }

  count(call: Call): number {
    return this.calls.filter((each) => each === call).length;
  }

  private async send<T>(call: Call, execute: () => Promise<T>): Promise<T> {
    this.calls.push(call);
    const index = this.faults.findIndex((each) => each.call === call);
    const { fault = {} } = index < 0 ? {} : this.faults.splice(index, 1)[0]!;
    if (fault.error !== undefined) throw fault.error;
    const done = Promise.resolve(fault.executeAfter).then(execute);
    if (fault.rejectsEarly === true) throw new Error('the outcome is not known');
    const response = await done;
    await fault.respondAfter;
    return response;
  }
}

/**
 * Returns a store whose values do not age, so that only the virtual clocks of a test end leases. By default, a store
 * reads the real clock, and a stall of the machine would end them.
 */
export function createAgelessStore(): MemoryStore {
  return new MemoryStore(() => 0);
}
