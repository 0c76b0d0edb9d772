import type { HeldStatus } from '../../core/lock-backend.interface.js';
import type { RedisPort } from './redis-transport.interface.js';

/** A claim that gets notifications. */
interface Listener {
  /** `held` and `epoch`: it was granted in this epoch. Without them, it should ask. */
  notified(held?: HeldStatus, epoch?: string): void;
}

/** The channel on which this process gets the notifications about the keys of one bucket. */
export class RedisChannel {
  /** By the ids of the claims. */
  readonly listeners = new Map<string, Listener>();
  isSubscribed = false;
  private subscribing: Promise<void> | undefined = undefined;

  constructor(
    readonly name: string,
    private readonly connection: RedisPort,
  ) {}

  /** A claim must not wait before this is done, because a claim whose process is not subscribed is taken for dead. */
  subscribe(): Promise<void> {
    if (this.subscribing !== undefined) return this.subscribing;
    const subscribing = this.connection.subscribe(this.name);
    this.subscribing = subscribing;
    subscribing.then(
      () => {
        if (this.subscribing === subscribing) this.isSubscribed = true;
      },
      () => {
        if (this.subscribing === subscribing) this.subscribing = undefined;
      },
    );
    return subscribing;
  }

  /** Called when the subscription has ended. Notifications that came since are lost, so all claims ask again. */
  async subscribeAgain(): Promise<void> {
    if (this.subscribing === undefined && this.listeners.size === 0) return;
    this.subscribing = undefined;
    this.isSubscribed = false;
    await this.subscribe().then(
      () => [...this.listeners.values()].forEach((listener) => listener.notified()),
      // The connection says when to try again.
      () => undefined,
    );
  }

  /** The server says that this process does not subscribe. */
  reconnect(): void {
    this.connection.reconnectMessages();
  }

  /**
   * A notification did not arrive. The connection may be dead. Nothing is due on it, so its silence shows only if the
   * server has to answer.
   */
  check(): void {
    this.connection.subscribe(this.name).catch(() => undefined);
  }

  /** A message is `<id> <sequence> <lease in ms> <epoch>`, or the id of a claim that should ask. */
  heard(message: string): void {
    // Other clients of the server may publish anything on the channel.
    const [, id, sequence, leaseMs, epoch] = /^(\S+)(?: (\d{1,16}) (\d{1,10}) (\w*))?$/.exec(message) ?? [];
    const listener = id === undefined ? undefined : this.listeners.get(id);
    if (sequence === undefined) listener?.notified();
    else listener?.notified({ held: true, sequence: BigInt(sequence), leaseMs: Number(leaseMs) }, epoch);
  }
}
