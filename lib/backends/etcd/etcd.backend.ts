import { CasBackend } from '../cas/cas.backend.js';
import type { EtcdBackendOptions } from './etcd.options.js';
import { EtcdStore } from './etcd.store.js';

/**
 * Stores locks in etcd 3.4 or later, through its JSON gateway: `new EtcdBackend({ url })`. The backend connects on
 * first use.
 *
 * Limitation: after etcd is restored from a snapshot, its revisions continue from that snapshot, so fencing tokens may
 * decrease.
 */
export class EtcdBackend extends CasBackend {
  /** @throws LockConfigError if an option is invalid. */
  constructor(options: EtcdBackendOptions) {
    super({ store: () => new EtcdStore(options), driftRatio: options?.driftRatio });
  }
}
