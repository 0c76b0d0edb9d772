import { LockConfigError } from '../../errors/lock-config.error.js';
import { assertKnownOptions } from '../../core/utils/validate-options.js';

export interface ZooKeeperBackendOptions {
  /**
   * The servers, such as `host:2181,host:2181/chroot`. Without a port: 2181. Without a chroot: the top of the tree. A
   * missing chroot is created.
   */
  readonly connect: string;
  /**
   * How long the session, and with it all locks, outlives the silence of this process, in milliseconds, at least 100.
   * Default: 10 000. The server may grant another value: by default, it grants 2 to 20 of its ticks. The lease of each
   * lock is half of it.
   */
  readonly sessionTimeoutMs?: number | undefined;
  /**
   * The node below which all locks are kept. Created if it is missing. Applications that share locks need the same
   * root. Default: `'/nestjs-locked'`.
   */
  readonly root?: string | undefined;
  /**
   * A user of the digest scheme of ZooKeeper. All nodes that are created under `root` belong to this user. Default:
   * none, and the nodes are open to all clients.
   */
  readonly auth?: { readonly user: string; readonly password: string } | undefined;
}

export interface Server {
  readonly host: string;
  readonly port: number;
}

/** The options, checked and with all defaults. */
export interface ZooKeeperSettings {
  readonly servers: readonly Server[];
  readonly sessionTimeoutMs: number;
  /** Begins with the chroot. */
  readonly root: string;
  /** Returns `user:password`. A function, so that the password does not show when the backend is printed. */
  readonly auth: (() => string) | undefined;
}

const EXAMPLE = 'host:2181,host:2181/chroot';

/** @throws LockConfigError if an option is wrong. */
export function readOptions(options: ZooKeeperBackendOptions): ZooKeeperSettings {
  assertKnownOptions(options ?? {}, { connect: true, sessionTimeoutMs: true, root: true, auth: true });
  const { connect, sessionTimeoutMs = 10_000, root = '/nestjs-locked', auth } = options ?? {};
  if (typeof connect !== 'string') {
    throw new LockConfigError(
      `ZooKeeperBackend: connect must be a string such as ${EXAMPLE}. Is a setting missing, such as ZOOKEEPER_CONNECT?`,
    );
  }
  const slash = connect.indexOf('/');
  const hosts = slash === -1 ? connect : connect.slice(0, slash);
  const chroot = slash === -1 || slash === connect.length - 1 ? '' : readPath('the chroot', connect.slice(slash));
  if (typeof sessionTimeoutMs !== 'number' || !(sessionTimeoutMs >= 100 && sessionTimeoutMs < 2 ** 31)) {
    throw new LockConfigError(
      'ZooKeeperBackend: sessionTimeoutMs must be a number of milliseconds from 100 to 2147483647',
    );
  }
  return {
    servers: hosts.split(',').map(readServer),
    sessionTimeoutMs,
    root: `${chroot}${readPath('root', root)}`,
    auth: readAuth(auth),
  };
}

function readServer(text: string, index: number): Server {
  const [, host = '', port = '2181'] = /^\s*(\[[\da-fA-F:.]+\]|[^\s:[\]]+)(?::(\d+))?\s*$/.exec(text) ?? [];
  if (host === '' || !(Number(port) >= 1 && Number(port) <= 65_535)) {
    // The text is not shown, because it has a password if it was written like a URL.
    throw new LockConfigError(
      `ZooKeeperBackend: connect must look like ${EXAMPLE}, but its server ${index + 1} does not`,
    );
  }
  return { host: host.replace(/^\[|\]$/g, ''), port: Number(port) };
}

/** Accepts fewer characters than ZooKeeper, so that people can read the path. */
function readPath(name: string, path: unknown): string {
  if (typeof path !== 'string' || !/^(\/(?!\.{1,2}(\/|$))[\w.:@+=~-]+)+$/.test(path)) {
    throw new LockConfigError(
      `ZooKeeperBackend: ${name} must be a path such as /a/b, of letters, digits and the characters _.:@+=~-`,
    );
  }
  return path;
}

/** Its errors show no part of the user or the password. */
function readAuth(auth: ZooKeeperBackendOptions['auth']): (() => string) | undefined {
  if (auth === undefined) return undefined;
  const { user, password } = auth ?? {};
  const areStrings = typeof user === 'string' && typeof password === 'string';
  if (!areStrings || user === '' || password === '' || user.includes(':')) {
    throw new LockConfigError(
      'ZooKeeperBackend: auth must be { user, password }, both not empty, and the user without a colon',
    );
  }
  return () => `${user}:${password}`;
}
