import { isLockError } from '../../errors/is-lock-error.js';
import { LockBackendError } from '../../errors/lock-backend.error.js';
import { LockConfigError } from '../../errors/lock-config.error.js';
import { getErrorDetails } from '../../utils/get-error-details.js';

/** Matches the replies of servers and proxies that do not have a command. */
const UNSUPPORTED_COMMAND =
  /(unknown|unsupported|disabled) (redis )?(sub)?command|command.* (not (supported|allowed|available)|is disabled)/i;
const PERMISSION_DENIED = /NOPERM|The user executing the script|ACL failure in script/i;
/** Dragonfly refuses a key that a script does not get in KEYS, such as the marker of an evicted claim. */
const UNDECLARED_KEY = /script tried accessing undeclared key/i;
const PERMISSIONS_LINK = 'See nestjs-locked/docs/backends/redis.md#acl-permissions';

/**
 * Patterns of configuration errors, which a retry cannot fix, each with advice for the user. The patterns match
 * anywhere in the message, because servers word the errors differently and wrap errors that occur inside a script.
 */
const CONFIG_ERRORS = [
  [/NOAUTH|WRONGPASS|invalid password|invalid username-password/i, 'login refused. Check user name and password'],
  [
    UNDECLARED_KEY,
    'the server refuses keys that a script has not declared. Start Dragonfly with ' +
      '--default_lua_flags=allow-undeclared-keys, or use Redis or Valkey',
  ],
  [PERMISSION_DENIED, `permission denied. ${PERMISSIONS_LINK}`],
  [
    /DENIED .*protected mode/s,
    'the server is in protected mode and accepts only local clients. Set a password, or turn protected mode off',
  ],
  [/certificate|altnames|wrong version number|SSL routines/i, 'no TLS connection. Check the certificates and the port'],
  [
    /DB index|SELECT is not allowed|Only 0th database/i,
    'the server refuses the number of the database. A Cluster and many hosted servers have only database 0, so ' +
      'remove the number from the URL or the options',
  ],
  [/WRONGTYPE/, 'a key of the locks is used for something else. Set another prefix'],
  [/CROSSSLOT/, 'keys of one lock are in several hash slots: the prefix must not contain braces'],
  [
    UNSUPPORTED_COMMAND,
    'the server is too old, or forbids a command that is needed. Use Redis 6.0 or Valkey with Lua scripts and Pub/Sub, ' +
      'and connect to it without a proxy that lacks them',
  ],
  [/as reply type byte|Unknown RESP type/, 'the server is not Redis. Check the host and the port'],
] as const;

/**
 * Replacements for misleading error messages of the client libraries. These messages refer to options that the user
 * cannot change, because this backend sets them.
 */
const MESSAGE_REPLACEMENTS = [
  [/HELLO must be called.* at the same time/, 'Authentication required.'],
  [/All sentinels are unreachable and retry is disabled\./, 'no sentinel can be reached.'],
] as const;

/**
 * Converts the error of a failed command into the error that the core expects. Returns a LockConfigError or a
 * LockBackendError for a permanent failure. Otherwise returns a plain Error, after which the core retries. A plain
 * Error means one of two things:
 *
 * - The command did not run, but a retry may succeed: READONLY, LOADING, MASTERDOWN, MISCONF, NOREPLICAS, BUSY,
 *   CLUSTERDOWN, TRYAGAIN, too many clients, or a refused connection.
 * - The command may or may not have run: the connection was closed, or the response timed out.
 *
 * Only the name and the message of the original error are kept, because ioredis attaches the command arguments to its
 * errors, and the arguments contain claim ids and passwords.
 */
export function classifyError(error: unknown, isCluster: boolean): Error {
  if (isLockError(error)) return error;
  // If no node of a Cluster is usable, ioredis puts the actual reason in `lastNodeError`.
  const reason: unknown = Object(error).lastNodeError ?? error;
  const { name = 'Error' }: Partial<Error> = Object(reason);
  const { message } = getErrorDetails(reason);
  const cause = Object.assign(new Error(message), { name });
  if (/\bOOM\b/.test(message)) {
    const description = `redis: the server is out of memory, and grants no new locks until some is freed (${message})`;
    return new LockBackendError(undefined, description, cause);
  }
  const detail = MESSAGE_REPLACEMENTS.reduce(
    (text, [pattern, replacement]) => text.replace(pattern, replacement),
    message,
  );
  // A redirect to another node is a configuration error unless the client is a Cluster client. With a Cluster client,
  // `RedisRouter` follows the redirect.
  const isUnexpectedRedirect = !isCluster && /^(MOVED|ASK) /.test(message);
  const advice = isUnexpectedRedirect
    ? 'this server belongs to a Cluster. Set client to a Cluster client'
    : CONFIG_ERRORS.find(([pattern]) => pattern.test(message))?.[1];
  if (advice !== undefined) return new LockConfigError(`redis: ${advice} (${detail})`, undefined, { cause });
  return detail === message ? cause : new Error(detail, { cause });
}

/**
 * Returns the error for the commands or keys that the server forbids, or undefined if it forbids none. Other failures,
 * such as those of a server that is out of memory, are ignored, because the server checks permissions first.
 *
 * @param failures The reply of `permissions.lua.ts`.
 */
export function findPermissionError(
  failures: readonly (readonly [command: string, error: string])[],
): Error | undefined {
  const undeclared = failures.find(([, error]) => UNDECLARED_KEY.test(error));
  if (undeclared !== undefined) return classifyError(new Error(undeclared[1]), false);
  const denied = failures.filter(([, error]) => PERMISSION_DENIED.test(error));
  if (denied.length > 0) {
    const rules = [...new Set(denied.map(([command]) => `+${command}`))].join(' ');
    return new LockConfigError(
      `redis: permission denied. The user needs ${rules} for the keys and channels of the prefix. ${PERMISSIONS_LINK} ` +
        `(${denied[0]?.[1]})`,
    );
  }
  const missing = failures.filter(([, error]) => !/\bOOM\b/.test(error) && UNSUPPORTED_COMMAND.test(error));
  if (missing.length === 0) return undefined;
  const commands = [...new Set(missing.map(([command]) => command.toUpperCase()))].join(', ');
  return new LockConfigError(
    `redis: scripts cannot call ${commands} on this server. Remove rename-command for them, or use Redis 6.0 ` +
      `(7.0 in a Cluster) or Valkey (${missing[0]?.[1]})`,
  );
}

/** Returns whether a classified error says that the server or a proxy does not have the command. */
export function isUnsupportedCommand(error: Error): error is Error & { readonly cause: Error } {
  return (
    error instanceof LockConfigError && error.cause instanceof Error && UNSUPPORTED_COMMAND.test(error.cause.message)
  );
}

export function createNoPubSubError(cause: Error): LockConfigError {
  return new LockConfigError(
    'redis: the server does not accept SUBSCRIBE, which waiting for a lock needs. Connect to Redis directly, or ' +
      `through a proxy that supports Pub/Sub (${cause.message})`,
    undefined,
    { cause },
  );
}
