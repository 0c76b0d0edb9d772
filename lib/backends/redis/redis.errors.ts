import { LockBackendError } from '../../errors/lock-backend.error.js';
import { LockConfigError } from '../../errors/lock-config.error.js';
import { isLockError } from '../../errors/lock.error.js';

/**
 * Patterns of configuration errors, which a retry cannot fix, each with advice for the user. The patterns match
 * anywhere in the message, because servers word the errors differently and wrap errors that occur inside a script.
 */
const CONFIG_ERRORS = [
  [/NOAUTH|WRONGPASS|invalid password|invalid username-password/i, 'login refused. Check user name and password'],
  [
    /NOPERM|The user executing the script|ACL failure in script/i,
    'permission denied. See "ACL permissions" in docs/backends/redis.md',
  ],
  [
    /DENIED .*protected mode/s,
    'the server is in protected mode and accepts only local clients. Set a password, or turn protected mode off',
  ],
  [/certificate|altnames|wrong version number|SSL routines/i, 'no TLS connection. Check the certificates and the port'],
  [/WRONGTYPE/, 'a key of the locks is used for something else. Set another prefix'],
  [/CROSSSLOT/, 'keys of one lock are in several hash slots: the prefix must not contain braces'],
  [/unknown command|Unknown subcommand/i, 'the server is too old, or forbids a command that is needed'],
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
  const { name = 'Error', message = String(error) }: Partial<Error> = Object(error).lastNodeError ?? Object(error);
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
