import type { IncomingMessage } from 'node:http';

/** An Express or Fastify request. */
export type FrameworkRequest = Omit<IncomingMessage, 'socket'> & {
  /** A serverless adapter may have no socket. */
  readonly socket?: { readonly remoteAddress?: string | undefined };
  /** Early Nest 10 releases use a version of Fastify that lacks this property and has only `url`. */
  readonly originalUrl?: string;
  readonly body?: unknown;
  /**
   * The IP address of the client. Behind a proxy, it is the user's address only if the application trusts the proxy.
   */
  readonly ip?: string;
  /** The authenticated user, if a guard or a middleware of the application has set it. */
  user?: unknown;
};
