import { type DriverHandle, type Done, type Stat } from '../../../lib/backends/zookeeper/zookeeper.driver.js';
import { type Answer, type Request } from './member.js';
import { type SimulatedRelay } from './relay.js';
import { type Way } from './wire.js';

const CONNECTION_LOSS = -4;
const CLOSING = -116;
const EXPIRED = -112;
const INVALID_STATE = -9;
const SENT = 0;
const RECONNECTS_AFTER_MS = 20;

type Event = 'connect' | 'connecting' | 'close' | 'deleted';
type Listener = (client: unknown, payload: never) => void;
type Settle = (answer: Answer) => void;

/** Behaves as the real driver does: keeps one session and its watches over several connections. */
export class SimulatedDriver implements DriverHandle {
  client_id = '';
  timeout = 0;
  private relay: SimulatedRelay | undefined;
  private readonly listeners = new Map<Event, Listener>();
  /** Requests that have no answer yet. */
  private asked: { readonly request: Request; readonly settle: Settle }[] = [];
  private readonly watched = new Set<string>();
  private connected = false;
  private closed = false;
  private zxid = 0;

  constructor(
    private readonly way: Way,
    private readonly relayAt: (address: string) => SimulatedRelay,
  ) {}

  on(event: Event, listener: Listener): void {
    this.listeners.set(event, listener);
  }

  init({ connect, timeout }: { readonly connect: string; readonly timeout: number }): void {
    this.relay = this.relayAt(connect);
    this.timeout = timeout;
    this.connect();
  }

  add_auth(): number {
    throw new Error('the simulation has no authentication');
  }

  a_set_acl(): number {
    throw new Error('the simulation has no authentication');
  }

  a_create(path: string, data: string, flags: number, done: Done<[path: string]>): number {
    return this.ask({ kind: 'create', path, data, flags }, ({ code, path: made = '' }) => done(code, '', made));
  }

  a_delete_(path: string, _version: number, done: Done): number {
    return this.ask({ kind: 'delete', path }, ({ code }) => done(code, ''));
  }

  a_get(path: string, _watch: boolean, done: Done<[stat: Stat | null, data: Buffer | null]>): number {
    return this.ask({ kind: 'get', path }, ({ code, stat = null, data }) => {
      done(code, '', stat, data === undefined ? null : Buffer.from(data));
    });
  }

  a_get_children2(path: string, watch: boolean, done: Done<[names: string[] | null, stat: Stat | null]>): number {
    return this.ask({ kind: 'children', path, watch }, ({ code, names, stat = null }) => {
      if (watch && stat !== null) this.watched.add(path);
      done(code, '', names === undefined ? null : [...names], stat);
    });
  }

  a_sync(path: string, done: Done<[path: string]>): number {
    return this.ask({ kind: 'sync' }, ({ code }) => done(code, '', path));
  }

  close(): void {
    this.end(CLOSING, 0);
  }

  private ask(request: Request, settle: Settle): number {
    if (this.closed) return INVALID_STATE;
    this.asked.push({ request, settle });
    if (this.connected) this.relay!.send(request);
    return SENT;
  }

  private connect(): void {
    if (this.closed) return;
    const hello = { session: this.client_id, timeoutMs: this.timeout, zxid: this.zxid };
    this.relay!.connect(hello, {
      greeted: (session, timeoutMs) => this.greeted(session, timeoutMs),
      answered: (answer, zxid) => {
        this.zxid = Math.max(this.zxid, zxid);
        this.asked.shift()?.settle(answer);
      },
      deleted: (path) => {
        if (this.watched.delete(path)) this.emit('deleted', path);
      },
      lost: () => this.lost(),
    });
  }

  private greeted(session: string | undefined, timeoutMs: number): void {
    if (session === undefined) return this.end(CLOSING, EXPIRED);
    this.client_id = session;
    this.timeout = timeoutMs;
    this.connected = true;
    // Requests that were made meanwhile are sent now, after the request that restores the watches.
    if (this.watched.size > 0) {
      const request = { kind: 'watch again', paths: [...this.watched] } as const;
      this.asked.unshift({ request, settle: () => undefined });
    }
    for (const { request } of this.asked) this.relay!.send(request);
    this.emit('connect', undefined);
  }

  private lost(): void {
    if (this.closed) return;
    if (this.connected) this.emit('connecting', undefined);
    this.connected = false;
    this.fail(CONNECTION_LOSS);
    this.way.clock.setTimeout(() => this.connect(), RECONNECTS_AFTER_MS);
  }

  private end(code: number, why: number): void {
    if (this.closed) return;
    this.closed = true;
    this.connected = false;
    this.fail(code);
    this.emit('close', why);
  }

  private fail(code: number): void {
    const { asked } = this;
    this.asked = [];
    for (const { settle } of asked) settle({ code });
  }

  private emit(event: Event, payload: unknown): void {
    this.listeners.get(event)?.(this, payload as never);
  }
}
