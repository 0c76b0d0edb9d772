import { connect } from 'node:tls';
import { getErrorDetails } from '../cas/utils/classify-error.js';

/** Matches the codes of the errors that only a server that speaks TLS can cause. */
const HANDSHAKE_ERROR_PATTERN = /CERT|UNABLE_TO_VERIFY|_ALERT_/;

/**
 * Returns whether the server of an `http://` URL responds to a TLS handshake. etcd closes a plain connection to its TLS
 * port without a response, which otherwise looks like a temporary failure. No request is sent.
 */
export function expectsTls({ hostname, port }: URL, signal: AbortSignal): Promise<boolean> {
  return new Promise((resolve) => {
    // A URL has brackets around an IPv6 address.
    const socket = connect({ host: hostname.replaceAll(/[[\]]/g, ''), port: Number(port || 80) }).unref();
    const finish = (result: boolean): void => {
      socket.destroy();
      resolve(result);
    };
    socket.on('secureConnect', () => finish(true));
    socket.on('error', (error) => finish(HANDSHAKE_ERROR_PATTERN.test(getErrorDetails(error).code)));
    signal.addEventListener('abort', () => finish(false), { once: true });
  });
}
