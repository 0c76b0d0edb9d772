import { assertKnownOptions } from '../../core/utils/validate-options.js';
import type { ClockDriftOptions } from '../cas/cas.backend.js';
import type { CasStore, Version, VersionedValue, WriteResult } from '../cas/cas-store.interface.js';
import { EtcdGateway, type EtcdTls } from './etcd-gateway.js';
import { BEHIND_ALL, listInPages } from '../cas/utils/paginate.js';
import { EtcdLeases } from './etcd-leases.js';
import { EtcdWatch } from './etcd-watch.js';
import { readTimeout, readUrl } from '../cas/utils/store-options.js';
import { Watchers } from '../cas/utils/watchers.js';

/** Only `url` is required. */
export interface EtcdBackendOptions extends ClockDriftOptions {
  /**
   * URL of the JSON gateway, such as `http://host:2379` or `https://host:2379`. Or a list with the members of one
   * cluster: if one fails, the next is used.
   */
  readonly url: string | readonly string[];
  /** Prefix of all keys in etcd. Applications that share locks need the same prefix. Default: `'lock/'`. */
  readonly prefix?: string | undefined;
  /** Name of the etcd user. Needs `password`. Default: no authentication. */
  readonly username?: string | undefined;
  /** Password of the etcd user. */
  readonly password?: string | undefined;
  /** Options for `https://`, as for `tls.connect` of Node. Default: the certificate authorities of Node. */
  readonly tls?: EtcdTls | undefined;
  /** How long a call waits for an answer, in milliseconds. Then it fails, and the core repeats it. Default: 3000. */
  readonly commandTimeoutMs?: number | undefined;
}

interface KeyValue {
  readonly key: string;
  readonly value?: string;
  readonly mod_revision: string;
}

interface Range {
  readonly kvs?: readonly KeyValue[];
}

interface Txn {
  readonly header: { readonly revision: string };
  readonly succeeded?: boolean;
  readonly responses?: readonly { readonly response_range?: Range }[];
}

/** The compare-and-swap store of `EtcdBackend`. */
export class EtcdStore implements CasStore {
  readonly name = 'etcd';
  private readonly prefix: Buffer;
  private readonly gateway: EtcdGateway;
  private readonly leases: EtcdLeases;
  private readonly changes: EtcdWatch;
  private readonly watchers: Watchers;
  /**
   * Prefix of the marks. A write that others wait for also writes an empty mark, and processes watch the marks. A watch
   * of the queues would send each process the whole queue after each write.
   */
  private readonly marks: Buffer;

  /** Connects at the first call. @throws LockConfigError if an option is wrong. */
  constructor(options: EtcdBackendOptions) {
    assertKnownOptions(options, {
      url: true,
      prefix: true,
      username: true,
      password: true,
      tls: true,
      commandTimeoutMs: true,
      driftRatio: true,
    });
    const { url, prefix = 'lock/', username: name, password = '', tls, commandTimeoutMs } = options;
    const [first = '', ...others] = [url].flat();
    const endpoints = [first, ...others].map((each) => new URL(readUrl('EtcdBackend', each, ['http:', 'https:'])));
    const user = name === undefined ? undefined : { name, password };
    const timeoutMs = readTimeout('EtcdBackend', commandTimeoutMs);
    this.prefix = Buffer.from(prefix);
    this.marks = Buffer.concat([this.prefix, BEHIND_ALL]);
    this.gateway = new EtcdGateway({ endpoints, user, tls, timeoutMs });
    this.leases = new EtcdLeases(this.gateway);
    const range = { key: base64(this.marks), range_end: base64(this.marks, BEHIND_ALL) };
    this.changes = new EtcdWatch(this.gateway, range, timeoutMs);
    this.watchers = new Watchers(this.changes.receive);
  }

  async read(key: string): Promise<VersionedValue | null> {
    return valueIn(await this.gateway.call<Range>('/v3/kv/range', { key: base64(this.prefix, key) }));
  }

  async write(
    key: string,
    next: Uint8Array | null,
    expected: Version | null,
    notify = true,
    deadAfterMs?: number,
  ): Promise<WriteResult> {
    const name = base64(this.prefix, key);
    const mark = base64(this.marks, key);
    const put = async (value: Uint8Array): Promise<object[]> => {
      const lease = deadAfterMs === undefined ? undefined : await this.leases.idFor(deadAfterMs);
      const puts = [{ request_put: { key: name, value: base64(value), lease } }];
      return notify ? [...puts, { request_put: { key: mark, lease } }] : puts;
    };
    const remove = [{ request_delete_range: { key: name } }, { request_delete_range: { key: mark } }];
    const transaction = {
      // A key without a value has the revision 0.
      compare: [{ key: name, target: 'MOD', result: 'EQUAL', mod_revision: String(expected ?? 0n) }],
      success: next === null ? remove : await put(next),
      failure: [{ request_range: { key: name } }],
    };
    const { header, succeeded, responses } = await this.gateway
      .call<Txn>('/v3/kv/txn', transaction)
      .catch((error: unknown) => {
        this.leases.forget();
        throw error;
      });
    if (!succeeded) return { ok: false, current: valueIn(responses?.[0]?.response_range ?? {}) };
    const version = BigInt(header.revision);
    if (notify && next !== null) this.changes.expect(version);
    return { ok: true, version };
  }

  watch(key: string, changed: () => void): () => void {
    return this.watchers.add(base64(this.marks, key), changed);
  }

  list(prefix: string): AsyncIterable<string> {
    return listInPages(prefix, async (from, end, limit) => {
      // etcd allows no empty key, so a range over all keys begins with a zero byte.
      const key = base64(this.prefix, from) || base64(Buffer.of(0));
      const range = { key, range_end: base64(this.prefix, end), limit, keys_only: true };
      const { kvs = [] } = await this.gateway.call<Range>('/v3/kv/range', range);
      return kvs.map((kv) => Buffer.from(kv.key, 'base64').subarray(this.prefix.length));
    });
  }

  async close(): Promise<void> {
    await this.watchers.close();
    this.gateway.close();
  }
}

function valueIn({ kvs }: Range): VersionedValue | null {
  const [kv] = kvs ?? [];
  if (kv === undefined) return null;
  return { version: BigInt(kv.mod_revision), value: Buffer.from(kv.value ?? '', 'base64') };
}

/** Returns the parts in a row, as the gateway takes bytes. */
function base64(...parts: readonly (Uint8Array | string)[]): string {
  return Buffer.concat(parts.map((part) => Buffer.from(part))).toString('base64');
}
