import { CasBackend } from '../cas/cas.backend.js';
import { type EtcdBackendOptions, EtcdStore } from './etcd.store.js';

/**
 * Stores locks in etcd 3.4 or later, through its JSON gateway: `new EtcdBackend({ url })`.
 *
 * What it cannot promise: after a restore from a snapshot, revisions go on from those of the snapshot. So fencing
 * tokens may fall.
 */
export class EtcdBackend extends CasBackend {
  /** @throws LockConfigError if an option is invalid. */
  constructor(options: EtcdBackendOptions) {
    super({ store: new EtcdStore(options), driftRatio: options.driftRatio });
  }
}
