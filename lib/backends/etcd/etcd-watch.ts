import type { EtcdGateway } from './etcd-gateway.js';
import type { Receive } from '../cas/utils/watchers.js';

interface Message {
  readonly result?: {
    readonly header?: { readonly revision?: string };
    readonly created?: boolean;
    readonly canceled?: boolean;
    readonly events?: readonly { readonly kv: { readonly key: string } }[];
  };
}

/** Receives the changes of a range of keys on one connection, until that is lost. */
export class EtcdWatch {
  private connection: AbortController | undefined;
  /** The latest revision that arrived on the present connection. */
  private received = 0n;

  constructor(
    private readonly gateway: EtcdGateway,
    private readonly range: { readonly key: string; readonly range_end: string },
    private readonly timeoutMs: number,
  ) {}

  receive: Receive = async (connection, connected, notify) => {
    this.connection = connection;
    this.received = 0n;
    this.expect(1n);
    const receive = ({ result }: Message): void => {
      // Such as for an old token. The calls of the claims, which poll meanwhile, get a new one.
      if (result === undefined || result.canceled) throw new Error('the watch was refused');
      this.received = BigInt(result.header?.revision ?? 0n);
      if (result.created) connected();
      for (const { kv } of result.events ?? []) notify(kv.key);
    };
    const body = { create_request: this.range };
    await this.gateway.send({ path: '/v3/watch', body, signal: connection.signal, receive });
  };

  /**
   * This process has written the revision, so it must arrive within `timeoutMs`. Otherwise the connection is replaced,
   * because a member that is cut off from its cluster sends nothing and stays connected.
   */
  expect(revision: bigint): void {
    const { connection } = this;
    if (connection === undefined || this.received >= revision) return;
    setTimeout(() => {
      if (this.received < revision) connection.abort();
    }, this.timeoutMs).unref();
  }
}
