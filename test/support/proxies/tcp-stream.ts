import { type Socket } from 'node:net';

/** How a protocol divides bytes into messages. */
export interface Protocol {
  /** Returns where the first message ends, or undefined if it is not complete. */
  findEndOfMessage(bytes: Buffer): number | undefined;
  /** Returns whether a message of the server is the reply to the oldest open request. */
  isReply(message: Buffer): boolean;
}

type MessagePredicate = (message: Buffer) => boolean;

/** What one side of a connection does: it sends bytes, ends its half, or resets the connection. */
type StreamEvent = Buffer | 'end' | 'reset';

/** One direction of all connections of a proxy. A test can change at any time how it treats messages. */
export class TcpDirection {
  /** How many messages were delivered, and how many were dropped. */
  deliveredCount = 0;
  droppedCount = 0;
  delayMs = 0;
  silent = false;
  drops: MessagePredicate = () => false;
  readonly streams = new Set<TcpStream>();

  /** Whether a message or the end of a connection is delayed at the moment. */
  get isDelaying(): boolean {
    return [...this.streams].some(({ isDelaying }) => isDelaying);
  }

  /** Delivers everything, held messages included. */
  forward(): void {
    this.setMode({});
  }

  /** Delays all messages by `delayMs`, in order. Infinity: until the mode changes. */
  delay(delayMs: number): void {
    this.setMode({ delayMs });
  }

  /** Holds all messages on the connections that are open now until the mode changes. New connections overtake them. */
  holdUpOpenStreams(): void {
    for (const stream of this.streams) stream.isHeldUp = true;
  }

  /**
   * Drops everything in silence, even the end of a connection. A connection that lost bytes never works again, because
   * TCP delivers nothing behind a gap. New connections are accepted.
   */
  blackHole(): void {
    this.setMode({ silent: true });
  }

  /** Drops the messages that match. Do not drop a reply, because the client would take the next one for it. */
  drop(drops: MessagePredicate): void {
    this.setMode({ drops });
  }

  private setMode({ delayMs = 0, drops = () => false, silent = false }: Partial<TcpDirection>): void {
    Object.assign(this, { delayMs, drops, silent });
    for (const stream of this.streams) {
      stream.isHeldUp = false;
      stream.flush();
    }
  }
}

/** The messages on their way from one side of a connection to the other. */
export class TcpStream {
  isHeldUp = false;
  private bytes: Buffer = Buffer.alloc(0);
  private inTransit: { readonly event: StreamEvent; readonly since: number }[] = [];
  /** Whether bytes were lost. */
  private isBroken = false;
  private timer: NodeJS.Timeout | undefined;

  constructor(
    private readonly direction: TcpDirection,
    from: Socket,
    private readonly to: Socket,
    { findEndOfMessage }: Protocol,
    /** Called before a message is delivered. Returns whether it may be. */
    private readonly canDeliver: MessagePredicate,
  ) {
    direction.streams.add(this);
    from.setNoDelay(true);
    from.on('data', (chunk: Buffer) => {
      this.bytes = Buffer.concat([this.bytes, chunk]);
      for (let end = findEndOfMessage(this.bytes); end !== undefined; end = findEndOfMessage(this.bytes)) {
        this.push(this.bytes.subarray(0, end));
        this.bytes = this.bytes.subarray(end);
      }
    });
    from.on('end', () => this.push('end'));
    from.on('error', () => this.push('reset'));
  }

  get isDelaying(): boolean {
    return this.inTransit.length > 0;
  }

  flush(): void {
    clearTimeout(this.timer);
    if (this.isHeldUp) return;
    for (let first = this.inTransit[0]; first !== undefined; first = this.inTransit[0]) {
      const waitMs = first.since + this.direction.delayMs - performance.now();
      if (waitMs > 0) {
        if (waitMs < Infinity) this.timer = setTimeout(() => this.flush(), waitMs);
        return;
      }
      this.inTransit.shift();
      this.deliver(first.event);
    }
  }

  stop(): void {
    clearTimeout(this.timer);
    this.inTransit = [];
    this.direction.streams.delete(this);
  }

  private push(event: StreamEvent): void {
    this.inTransit.push({ event, since: performance.now() });
    this.flush();
  }

  private deliver(event: StreamEvent): void {
    const { direction, to } = this;
    this.isBroken ||= direction.silent;
    if (this.isBroken || (event instanceof Buffer && direction.drops(event))) {
      if (event instanceof Buffer) direction.droppedCount += 1;
    } else if (event === 'end') to.end();
    else if (event === 'reset') reset(to);
    else if (this.canDeliver(event)) {
      direction.deliveredCount += 1;
      to.write(event);
    }
  }
}

/** Node leaks a socket that is reset while it shuts down, and then the process never exits. */
export function reset(socket: Socket): void {
  if (socket.writableEnded) socket.destroy();
  else socket.resetAndDestroy();
}
