import { LockBackendError } from '../../errors/lock-backend.error.js';
import { LockConfigError } from '../../errors/lock-config.error.js';
import { isLockError } from '../../errors/lock.error.js';

/**
 * Errors of the configuration, which a retry does not solve, and what to do. Servers word them differently, and an
 * error within a script is part of another one. So the patterns match anywhere in the message.
 */
const CONFIG = [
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

/** Messages about options that only the locks themselves can set, and what they mean for the user. */
const REWORDED = [
  [/HELLO must be called.* at the same time/, 'Authentication required.'],
  [/All sentinels are unreachable and retry is disabled\./, 'no sentinel can be reached.'],
] as const;

/**
 * Returns the error of a failed command as the core needs it. LockConfigError and LockBackendError are final. After any
 * other error the core asks again:
 *
 * - The command did not run, but may soon: READONLY, LOADING, MASTERDOWN, MISCONF, NOREPLICAS, BUSY, CLUSTERDOWN,
 *   TRYAGAIN, too many clients, and a connection that is refused.
 * - It is not known whether it ran: the connection was closed, or no answer came in time.
 *
 * ioredis adds the arguments of the command to its errors, with claim ids and passwords. They are removed.
 */
export function classified(error: unknown, cluster: boolean): Error {
  if (isLockError(error)) return error;
  // If no node of a Cluster can be used, the reason is only in a property of the error.
  const { name = 'Error', message = String(error) }: Partial<Error> = Object(error).lastNodeError ?? Object(error);
  const cause = Object.assign(new Error(message), { name });
  if (/\bOOM\b/.test(message)) {
    const problem = `redis: the server is out of memory, and grants no new locks until some is freed (${message})`;
    return new LockBackendError(undefined, problem, cause);
  }
  const fact = REWORDED.reduce((text, [pattern, meaning]) => text.replace(pattern, meaning), message);
  // A node of a Cluster names another one. Only a Cluster client follows.
  const isRedirected = !cluster && /^(MOVED|ASK) /.test(message);
  const advice = isRedirected
    ? 'this server belongs to a Cluster. Set client to a Cluster client'
    : CONFIG.find(([pattern]) => pattern.test(message))?.[1];
  if (advice !== undefined) return new LockConfigError(`redis: ${advice} (${fact})`, undefined, { cause });
  return fact === message ? cause : new Error(fact, { cause });
}
