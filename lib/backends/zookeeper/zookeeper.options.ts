import { DEFAULT_ZOOKEEPER_ROOT } from '../../core/contract/default-namespaces.js';
import { LockConfigError } from '../../errors/lock-config.error.js';
import {
  createMillisecondsRule,
  CREDENTIAL_RULES,
  isNestedOptions,
  type OptionRule,
  type OptionRules,
  requireOption,
  validateBackendOptions,
  validateOptions,
} from '../../utils/validate-options.js';

/** The options of a `ZooKeeperBackend`. */
export interface ZooKeeperBackendOptions {
  /**
   * The connection string: a comma-separated list of servers and an optional chroot (a prefix for all paths), such as
   * `host:2181,host:2181/chroot`. The default port is 2181. Without a chroot, paths start at the top of the ZooKeeper
   * tree. The chroot node is created if it does not exist.
   */
  readonly connect: string;
  /**
   * How long ZooKeeper keeps the session and its locks after this process stops responding, in milliseconds. The
   * minimum is 100. The server may grant a shorter or longer timeout than you request: by default, the server allows 2
   * to 20 times its `tickTime`. The lease of every lock is half of the granted timeout. With four times
   * `syncLimit × tickTime`, which is usually 40,000, locks survive a ZooKeeper leader whose host goes silent. The price
   * is that a crashed process then blocks its keys for longer than the default `waitMs`, so that calls fail.
   *
   * @default 10000
   */
  readonly sessionTimeoutMs?: number | undefined;
  /**
   * The path of the node under which all locks are stored. The node is created if it does not exist. Applications that
   * share locks must use the same root.
   *
   * @default '/nestjs-locked'
   */
  readonly root?: string | undefined;
  /**
   * The credentials for ZooKeeper's digest authentication. Only the given user can access the nodes that are created
   * under `root`. By default, the backend does not authenticate, and its nodes are open to all clients. Locks
   * fail with a LockConfigError if `root` has been used without these credentials.
   */
  readonly auth?: { readonly user: string; readonly password: string } | undefined;
}

/** @internal */
export interface ServerAddress {
  readonly host: string;
  readonly port: number;
}

/**
 * The validated options, with the defaults applied.
 *
 * @internal
 */
export interface ZooKeeperSettings {
  readonly servers: readonly ServerAddress[];
  readonly sessionTimeoutMs: number;
  /** The full path of the root node, including the chroot. */
  readonly root: string;
  /** Returns `user:password`. This is a function so that logging the backend object does not reveal the password. */
  readonly auth: (() => string) | undefined;
}

const CONNECT_EXAMPLE = 'host:2181,host:2181/chroot';

/** A path may have fewer characters than ZooKeeper allows, to keep paths readable. */
const PATH_RULE: OptionRule = [
  'a path such as /a/b, of letters, digits and the characters _.:@+=~-',
  (value) => typeof value === 'string' && /^(\/(?!\.{1,2}(\/|$))[\w.:@+=~-]+)+$/.test(value),
];

const OPTION_RULES: OptionRules<ZooKeeperBackendOptions> = {
  connect: requireOption(
    [`a string such as ${CONNECT_EXAMPLE}`, (value) => typeof value === 'string'],
    'Is a setting missing, such as ZOOKEEPER_CONNECT?',
  ),
  sessionTimeoutMs: createMillisecondsRule(100),
  root: PATH_RULE,
  auth: ['{ user, password }', (value) => isNestedOptions(value, CREDENTIAL_RULES, 'ZooKeeperBackend: auth')],
};

/**
 * Validates the options, and applies the defaults.
 *
 * @throws LockConfigError if an option is invalid.
 * @internal
 */
export function resolveOptions(options: ZooKeeperBackendOptions): ZooKeeperSettings {
  validateBackendOptions(options, OPTION_RULES, 'ZooKeeperBackend', 'connect');
  const { connect, sessionTimeoutMs = 10_000, root = DEFAULT_ZOOKEEPER_ROOT, auth } = options;
  if (connect.includes('://')) {
    throw new LockConfigError(
      `ZooKeeperBackend: connect must not be a URL. Leave out the scheme, as in ${CONNECT_EXAMPLE}, and put a login ` +
        'into auth. The driver supports no TLS.',
    );
  }
  const slash = connect.indexOf('/');
  const hosts = slash === -1 ? connect : connect.slice(0, slash);
  const chroot = slash === -1 || slash === connect.length - 1 ? undefined : connect.slice(slash);
  validateOptions({ 'the chroot': chroot }, { 'the chroot': PATH_RULE }, 'ZooKeeperBackend');
  const credentials = auth && `${auth.user}:${auth.password}`;
  return {
    servers: hosts.split(',').map(parseServer),
    sessionTimeoutMs,
    root: `${chroot ?? ''}${root}`,
    auth: credentials === undefined ? undefined : () => credentials,
  };
}

function parseServer(text: string, index: number): ServerAddress {
  const [, host = '', port = '2181'] = /^\s*(\[[\da-fA-F:.]+\]|[^\s:@[\]]+)(?::(\d+))?\s*$/.exec(text) ?? [];
  if (host === '' || !(Number(port) >= 1 && Number(port) <= 65_535)) {
    // The message does not quote the text, because a connection string in URL style may contain a password.
    throw new LockConfigError(
      `ZooKeeperBackend: connect must look like ${CONNECT_EXAMPLE}, but its server ${index + 1} does not`,
    );
  }
  return { host: host.replace(/^\[|\]$/g, ''), port: Number(port) };
}
