import { isMainThread } from 'node:worker_threads';
import { LockConfigError } from '../../errors/lock-config.error.js';

/** Facts about a node. Transaction ids have 64 bits, and are exact below 2^53. */
export interface Stat {
  /** The transaction that created the node. */
  readonly czxid: number;
  /** The latest transaction that created or deleted a child. */
  readonly pzxid: number;
  /** How many times a child was created or deleted. */
  readonly cversion: number;
  readonly numChildren: number;
  readonly ctime: Date;
  /** Id of the session that an ephemeral node belongs to, in hex. */
  readonly ephemeralOwner: string;
}

export type Done<Values extends unknown[] = []> = (code: number, text: string, ...values: Values) => void;

/**
 * The part of the driver that is used here. `ZooKeeperClient` says how, because much of the rest may end the process.
 */
export interface DriverHandle {
  readonly client_id: string;
  /** The session timeout that the server granted, in milliseconds. */
  readonly timeout: number;
  on(event: 'connect' | 'connecting', listener: () => void): unknown;
  on(event: 'close', listener: (client: unknown, code: number) => void): unknown;
  on(event: 'deleted', listener: (client: unknown, path: string) => void): unknown;
  init(config: { readonly connect: string; readonly timeout: number; readonly [option: string]: unknown }): unknown;
  add_auth(scheme: string, auth: string, done: Done): number;
  a_create(path: string, data: string, flags: number, done: Done<[path: string]>): number;
  a_delete_(path: string, version: number, done: Done): number;
  a_get(path: string, watch: boolean, done: Done<[stat: Stat | null, data: Buffer | null]>): number;
  a_get_children2(path: string, watch: boolean, done: Done<[names: string[] | null, stat: Stat | null]>): number;
  a_set_acl(path: string, version: number, acl: readonly object[], done: Done): number;
  a_sync(path: string, done: Done<[path: string]>): number;
  close(): void;
}

export type OpenDriver = () => Promise<DriverHandle>;

type Driver = new () => DriverHandle;

/** Kept, because jest refuses an import between two tests, where a session may have to be replaced. */
let loadedDriver: Driver | undefined;

/**
 * Creates a handle of the npm package `zookeeper`. Loads the package with the first session, so that applications
 * without ZooKeeper need not install it. @throws LockConfigError if the package cannot be used.
 */
export const openDriver: OpenDriver = async () => {
  // The driver has state for the whole process, and a second thread that loads it would end the process.
  if (!isMainThread) {
    throw new LockConfigError(
      'the ZooKeeper driver works in the main thread only, and this is a worker thread. Use processes, or lock in the main thread.',
    );
  }
  loadedDriver ??= await loadDriver(() => import(/* webpackIgnore: true */ 'zookeeper'));
  return new loadedDriver();
};

export async function loadDriver(load: () => Promise<unknown>): Promise<Driver> {
  try {
    const loaded = (await load()) as { readonly default?: unknown };
    // Compilers to CommonJS may pass on what the package exports, without a namespace around it.
    const driver = loaded.default ?? loaded;
    if (typeof driver !== 'function') throw new Error('it exports no class');
    return driver as Driver;
  } catch (cause) {
    const { code = '', message = '' } = cause as { code?: string; message?: string };
    let problem = `cannot be loaded: ${message}`;
    if (code.endsWith('MODULE_NOT_FOUND') && message.includes("'zookeeper'")) {
      problem = 'is not installed. Run npm install zookeeper.';
    } else if (code === 'ERR_DLOPEN_FAILED' || message.includes('No native build')) {
      problem =
        `was not built, or was built for another version of Node than ${process.version}. Run npm rebuild zookeeper, ` +
        'which needs python3, make and g++, and install scripts allowed.';
    }
    throw new LockConfigError(`the ZooKeeper driver ${problem}`, undefined, { cause });
  }
}
