import { type Lock, type LockLostError } from '../../../lib/core/index.js';
import { type SimulationContext } from './simulation-context.js';
import { type Process } from './process.js';
import { FencedResource } from './fenced-resource.js';

/** A caller that has acquired a lock and not released it yet. */
export interface Holder {
  readonly caller: string;
  readonly process: Process;
  readonly lock: Lock;
  readonly signal: AbortSignal;
  readonly maxHolders: number;
}

/** Records what the callers of all processes observe of their locks. */
export class LockObserver {
  private readonly holders = new Map<string, Set<Holder>>();
  private readonly resources = new Map<string, FencedResource>();

  constructor(private readonly context: SimulationContext) {}

  onAcquired(caller: string, process: Process, lock: Lock, maxHolders: number): Holder {
    const { history } = this.context;
    const { machine } = process;
    const { signal, waitedMs } = lock;
    const holder = { caller, process, lock, signal, maxHolders };
    signal.addEventListener('abort', () => this.onLost(holder), { once: true });
    const { held } = lock;
    const lostBy = (signal.reason as LockLostError | undefined)?.reason;
    for (const [key, token] of lock.fencingTokens) {
      const details = { caller, process: process.name, key, maxHolders, token, waitedMs, held, lostBy };
      history.record('acquired', { ...details, now: machine.now(), hasConsistentClocks: machine.hasConsistentClocks });
      if (!this.holders.has(key)) this.holders.set(key, new Set());
      this.holders.get(key)!.add(holder);
    }
    return holder;
  }

  onReleased(holder: Holder): void {
    const { caller, lock, signal } = holder;
    this.context.history.record('released', { caller, lost: signal.aborted });
    for (const key of lock.keys) this.holders.get(key)!.delete(holder);
  }

  observe({ caller, process, lock, signal, maxHolders }: Holder): void {
    const { machine, name } = process;
    const wasSignaled = signal.aborted;
    const { held } = lock;
    const details = {
      caller,
      process: name,
      maxHolders,
      now: machine.now(),
      held,
      wasSignaled,
      hasConsistentClocks: machine.hasConsistentClocks,
    };
    for (const key of lock.keys) this.context.history.record('observed', { ...details, key });
  }

  /** Sends a write. The lock may be lost by the time that the write arrives. */
  write({ caller, lock }: Holder, delayMs: number): void {
    const { simulation, history } = this.context;
    // The tokens are read when the write is sent. The resource has no other proof.
    const tokens = [...lock.fencingTokens];
    simulation.at(simulation.time + delayMs, () => {
      for (const [key, token] of tokens) {
        if (!this.resources.has(key)) this.resources.set(key, new FencedResource());
        history.record('written', { caller, key, accepted: this.resources.get(key)!.write(token) });
      }
    });
  }

  /**
   * Reads `lock.held` only where too many callers hold a key. Reading reports a loss, which might otherwise stay
   * unreported.
   */
  observeConflicts(): void {
    for (const all of this.holders.values()) {
      this.observeOnWake(all);
      if (all.size < 2) continue;
      const held = [...all].filter(({ process, signal }) => process.machine.isAwake && !signal.aborted);
      if (held.some(({ maxHolders }) => maxHolders < held.length)) for (const each of held) this.observe(each);
    }
  }

  /** Reads some locks before any timer of their process can report a loss. */
  private observeOnWake(holders: ReadonlySet<Holder>): void {
    for (const holder of holders) {
      if (holder.process.machine.isWakingUp && this.context.rng.chance(0.5)) this.observe(holder);
    }
  }

  private onLost({ caller, process, signal, lock }: Holder): void {
    const { key = lock.key, reason } = signal.reason as LockLostError;
    this.context.history.record('lossSignaled', {
      caller,
      process: process.name,
      key,
      now: process.machine.now(),
      reason,
    });
  }
}
