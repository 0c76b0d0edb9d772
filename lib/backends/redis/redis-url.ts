import { LockConfigError } from '../../errors/lock-config.error.js';

/** The parameters with which other clients request TLS. ioredis would ignore them, or misread their values. */
const TLS_PARAMETER = /^(ssl|tls|use[-_]?(ssl|tls)$)/i;
const DISABLED_VALUE = /^(false|0|no|off|disabled?)$/i;

/**
 * Converts an address that a version of ioredis accepts into a form that all versions read in the same way: a
 * `redis://` or `rediss://` URL, or the path of a Unix socket. Each may have a query string with options of ioredis.
 *
 * @throws LockConfigError if the address is malformed, or requests TLS in a way that would be ignored. The message
 * never quotes the address, which may contain a password.
 * @internal
 */
export function normalizeRedisUrl(value: unknown): string {
  const text = typeof value === 'string' ? value.trim() : '';
  const [, address = '', query] = /^([^?]*)(?:\?(.*))?$/s.exec(text) ?? [];
  const base = /^(?:(?:redis\+)?unix:(?:\/\/)?)?(\/[^/].*)$/i.exec(address)?.[1] ?? normalizeTcpAddress(address);
  // An `@` in the name of a parameter is the end of a password with an unencoded `?`.
  if (base === undefined || /#|[?&][^=]*@/.test(text.slice(address.length)) || address.includes('#')) {
    throw new LockConfigError(
      'RedisBackend: url must look like redis://user:password@host:6379/0, rediss:// for TLS, or /path/redis.sock, ' +
        'with special characters encoded (# is %23)',
    );
  }
  const parameters = [...new URLSearchParams(query)];
  const requestsTls = parameters.some(([name, setting]) => TLS_PARAMETER.test(name) && !DISABLED_VALUE.test(setting));
  if (requestsTls && base.startsWith('/')) {
    throw new LockConfigError(
      'RedisBackend: url requests TLS for a Unix socket. Set options with path and tls instead',
    );
  }
  const options = new URLSearchParams(parameters.filter(([name]) => !TLS_PARAMETER.test(name))).toString();
  return (requestsTls ? base.replace(/^redis:/, 'rediss:') : base) + (options && `?${options}`);
}

/**
 * Returns the URL for a port, for `host:port` or for a URL, or undefined if it is malformed. The check is strict
 * because ioredis would parse part of a password with an unencoded `/` as the host name, and host names appear in
 * errors.
 */
function normalizeTcpAddress(address: string): string | undefined {
  if (/^\d+$/.test(address)) return `redis://localhost:${address}`;
  try {
    const url = new URL(/^[\w+.-]+:\/\//.test(address) ? address : `redis://${address.replace(/^\/\//, '')}`);
    decodeURIComponent(url.username + url.password);
    const isValid = /^rediss?:$/.test(url.protocol) && url.hostname !== '' && /^(\/\d*)?$/.test(url.pathname);
    return isValid ? url.href : undefined;
  } catch {
    return undefined;
  }
}
