import type { SecureContextOptions } from 'node:tls';
import type { ClockDriftOptions } from '../cas/cas.backend.js';

/**
 * The TLS options of `EtcdBackend`, as for Node's `tls.connect`. `ca` is the certificate authority that signed the
 * server's certificate. `cert` and `key` are the client's certificate and private key.
 */
export type EtcdTlsOptions = Pick<SecureContextOptions, 'ca' | 'cert' | 'key' | 'passphrase' | 'pfx'> & {
  readonly servername?: string | undefined;
  readonly rejectUnauthorized?: boolean | undefined;
};

/** The options of `EtcdBackend`. Only `url` is required. */
export interface EtcdBackendOptions extends ClockDriftOptions {
  /**
   * The URL of etcd's JSON gateway, such as `http://host:2379` or `https://host:2379`, or a list with the URLs of the
   * members of one cluster. If a member fails, the backend switches to the next one.
   */
  readonly url: string | readonly string[];
  /**
   * The prefix of all keys that the backend stores in etcd. Applications that share locks need the same prefix.
   * Default: `'nestjs-locked/'`.
   */
  readonly prefix?: string | undefined;
  /** The name of the etcd user. Requires `password`. By default, the backend does not authenticate. */
  readonly username?: string | undefined;
  /** The password of the etcd user. */
  readonly password?: string | undefined;
  /** The TLS options. They require `https://` URLs. By default, the backend trusts Node's certificate authorities. */
  readonly tls?: EtcdTlsOptions | undefined;
  /** How long the backend waits for a response, in milliseconds. A request that times out is retried. Default: 3000. */
  readonly commandTimeoutMs?: number | undefined;
}
