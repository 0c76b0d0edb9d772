import { assertKnownOptions } from '../../core/utils/validate-options.js';
import type { CasStore, Version, VersionedValue, WriteResult } from '../cas/cas-store.interface.js';
import type { EtcdBackendOptions } from './etcd.options.js';
import { EtcdGateway } from './etcd-gateway.js';
import { PREFIX_END, listInPages } from '../cas/utils/paginate.js';
import { EtcdLeases } from './etcd-leases.js';
import { EtcdWatch } from './etcd-watch.js';
import { resolveTimeoutMs, validateUrl } from '../cas/utils/resolve-options.js';
import { Watchers } from '../cas/utils/watchers.js';

interface KeyValue {
  readonly key: string;
  readonly value?: string;
  readonly mod_revision: string;
}

interface RangeResponse {
  readonly kvs?: readonly KeyValue[];
}

interface TxnResponse {
  readonly header: { readonly revision: string };
  readonly succeeded?: boolean;
  readonly responses?: readonly { readonly response_range?: RangeResponse }[];
}

/** The compare-and-swap store of `EtcdBackend`. */
export class EtcdStore implements CasStore {
  readonly name = 'etcd';
  private readonly prefix: Buffer;
  private readonly gateway: EtcdGateway;
  private readonly leases: EtcdLeases;
  private readonly markerWatch: EtcdWatch;
  private readonly watchers: Watchers;
  /**
   * The prefix of the marker keys. A write that must notify other processes also writes an empty marker key, and
   * processes watch only the markers. Watching the queues would send the whole queue to every process after every
   * write.
   */
  private readonly markerPrefix: Buffer;

  /** @throws LockConfigError if an option is invalid. */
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
    const endpoints = [first, ...others].map(
      (endpoint) => new URL(validateUrl('EtcdBackend', endpoint, ['http:', 'https:'])),
    );
    const user = name === undefined ? undefined : { name, password };
    const timeoutMs = resolveTimeoutMs('EtcdBackend', commandTimeoutMs);
    this.prefix = Buffer.from(prefix);
    this.markerPrefix = Buffer.concat([this.prefix, PREFIX_END]);
    this.gateway = new EtcdGateway({ endpoints, user, tls, timeoutMs });
    this.leases = new EtcdLeases(this.gateway);
    const range = { key: toBase64(this.markerPrefix), range_end: toBase64(this.markerPrefix, PREFIX_END) };
    this.markerWatch = new EtcdWatch(this.gateway, range, timeoutMs);
    this.watchers = new Watchers(this.markerWatch.receive);
  }

  async read(key: string): Promise<VersionedValue | null> {
    return toVersionedValue(
      await this.gateway.call<RangeResponse>('/v3/kv/range', { key: toBase64(this.prefix, key) }),
    );
  }

  async write(
    key: string,
    next: Uint8Array | null,
    expected: Version | null,
    notify = true,
    claimLifetimeMs?: number,
  ): Promise<WriteResult> {
    const queueKey = toBase64(this.prefix, key);
    const markerKey = toBase64(this.markerPrefix, key);
    const createPuts = async (value: Uint8Array): Promise<object[]> => {
      const lease = claimLifetimeMs === undefined ? undefined : await this.leases.getLeaseId(claimLifetimeMs);
      const puts = [{ request_put: { key: queueKey, value: toBase64(value), lease } }];
      return notify ? [...puts, { request_put: { key: markerKey, lease } }] : puts;
    };
    const deletions = [{ request_delete_range: { key: queueKey } }, { request_delete_range: { key: markerKey } }];
    const transaction = {
      // A key that does not exist has the revision 0.
      compare: [{ key: queueKey, target: 'MOD', result: 'EQUAL', mod_revision: String(expected ?? 0n) }],
      success: next === null ? deletions : await createPuts(next),
      failure: [{ request_range: { key: queueKey } }],
    };
    const { header, succeeded, responses } = await this.gateway
      .call<TxnResponse>('/v3/kv/txn', transaction)
      .catch((error: unknown) => {
        this.leases.clear();
        throw error;
      });
    if (!succeeded) return { ok: false, current: toVersionedValue(responses?.[0]?.response_range ?? {}) };
    const version = BigInt(header.revision);
    if (notify && next !== null) this.markerWatch.expectRevision(version);
    return { ok: true, version };
  }

  watch(key: string, onChange: () => void): () => void {
    return this.watchers.add(toBase64(this.markerPrefix, key), onChange);
  }

  list(prefix: string): AsyncIterable<string> {
    return listInPages(prefix, async (from, end, limit) => {
      // etcd allows no empty key, so a range over all keys begins with a zero byte.
      const key = toBase64(this.prefix, from) || toBase64(Buffer.of(0));
      const range = { key, range_end: toBase64(this.prefix, end), limit, keys_only: true };
      const { kvs = [] } = await this.gateway.call<RangeResponse>('/v3/kv/range', range);
      return kvs.map((kv) => Buffer.from(kv.key, 'base64').subarray(this.prefix.length));
    });
  }

  async close(): Promise<void> {
    await this.watchers.close();
    this.gateway.close();
  }
}

function toVersionedValue({ kvs }: RangeResponse): VersionedValue | null {
  const [kv] = kvs ?? [];
  if (kv === undefined) return null;
  return { version: BigInt(kv.mod_revision), value: Buffer.from(kv.value ?? '', 'base64') };
}

/** Concatenates the parts and encodes them as Base64, which is how the gateway expects bytes. */
function toBase64(...parts: readonly (Uint8Array | string)[]): string {
  return Buffer.concat(parts.map((part) => Buffer.from(part))).toString('base64');
}
