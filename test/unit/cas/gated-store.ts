import {
  type CasStore,
  MemoryStore,
  type Version,
  type VersionedValue,
  type WriteResult,
} from '../../../lib/backends/index.js';

type Call = 'read' | 'write';

/** When a call is executed and when it is answered. Default: at once. */
export interface Fate {
  readonly doneAfter?: Promise<unknown>;
  readonly answeredAfter?: Promise<unknown>;
  /** Rejects at once, although the call is executed. */
  readonly notKnown?: boolean;
}

/** Counts the calls on a store, and lets a test delay them. */
export class GatedStore implements CasStore {
  readonly name = 'gated';
  readonly calls: Call[] = [];
  private readonly fates: { readonly call: Call; readonly fate: Fate }[] = [];

  constructor(private readonly behind: CasStore = createAgelessStore()) {}

  /** Sets the fate of the next call of this kind that has none yet. */
  next(call: Call, fate: Fate): void {
    this.fates.push({ call, fate });
  }

  read(key: string): Promise<VersionedValue | null> {
    return this.send('read', () => this.behind.read(key));
  }

  write(key: string, next: Uint8Array | null, expected: Version | null, notify?: boolean): Promise<WriteResult> {
    return this.send('write', () => this.behind.write(key, next, expected, notify));
  }

  watch(key: string, changed: () => void): () => void {
    return this.behind.watch!(key, changed);
  }

  count(call: Call): number {
    return this.calls.filter((each) => each === call).length;
  }

  private async send<T>(call: Call, execute: () => Promise<T>): Promise<T> {
    this.calls.push(call);
    const index = this.fates.findIndex((each) => each.call === call);
    const { fate = {} } = index < 0 ? {} : this.fates.splice(index, 1)[0]!;
    const done = Promise.resolve(fate.doneAfter).then(execute);
    if (fate.notKnown === true) throw new Error('the outcome is not known');
    const answer = await done;
    await fate.answeredAfter;
    return answer;
  }
}

/**
 * Returns a store whose values do not age, so that only the virtual clocks of a test end leases. By default, a store
 * reads the real clock, and a stall of the machine would end them.
 */
export function createAgelessStore(): MemoryStore {
  return new MemoryStore(() => 0);
}
