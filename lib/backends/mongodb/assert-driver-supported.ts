import { LockConfigError } from '../../errors/lock-config.error.js';

/** The data that a client sends in its handshake. Mongoose appends its own version, as in `5.9.2|7.8.0`. */
interface ClientMetadata {
  readonly driver?: { readonly version?: string };
}

/**
 * Refuses a driver older than 6.13, which ignores `signal`, so that a command that has timed out would keep its
 * connection. A driver whose version is unknown is accepted.
 *
 * @throws LockConfigError if the driver is too old.
 */
export async function assertDriverSupported(client: { readonly options?: object }): Promise<void> {
  // The field is not public, and newer drivers store a promise in it.
  const { metadata }: { readonly metadata?: ClientMetadata | Promise<ClientMetadata> } = client.options ?? {};
  const match = /^(\d+)\.(\d+)/.exec((await metadata)?.driver?.version ?? '');
  if (match === null) return;
  const [major, minor] = [Number(match[1]), Number(match[2])];
  if (major > 6 || (major === 6 && minor >= 13)) return;
  throw new LockConfigError(
    `mongodb: the driver ${major}.${minor} is too old. Update mongodb to 6.13 or later, or mongoose to 8.10 or later`,
  );
}
