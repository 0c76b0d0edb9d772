import { unescape } from 'node:querystring';
import { maskUserInfo } from '../../errors/messages.js';

const MASK = '***';
/** The name of a parameter whose value is a secret, such as `sslpassword` or `authMechanismProperties`. */
const SECRET_PARAMETER = /pass|pwd|secret|token|credential|properties/i;

/** Replaces each of the secrets, and the user and the password of every URL in the text. */
export function redact(text: string, secrets: readonly string[]): string {
  // A secret may contain a shorter one, so the longest is replaced first.
  const longestFirst = secrets.filter((secret) => secret !== '').toSorted((a, b) => b.length - a.length);
  return maskUserInfo(longestFirst.reduce((rest, secret) => rest.replaceAll(secret, MASK), text));
}

/**
 * Returns the password and the secret parameters of a URL, each as it is written and decoded. The URL may be malformed,
 * so everything that could be meant as the password counts as one.
 */
export function findSecrets(url: string): string[] {
  const afterScheme = url.trim().replace(/^[\w+.-]+:\/\//, '');
  const secrets: string[] = [];
  // The password ends at the last `@` before the query, or at the very last one if it contains an unencoded `?`.
  for (const pattern of [/^[^:?]*:([^?]*)@/s, /^[^:]*:(.*)@/s]) secrets.push(pattern.exec(afterScheme)?.[1] ?? '');
  for (const [, name = '', value = ''] of afterScheme.matchAll(/(?:^|[?&;\s])([\w.-]+)=([^&]*)/g)) {
    if (SECRET_PARAMETER.test(name)) secrets.push(value, value.replaceAll('+', ' '));
  }
  return [...new Set(secrets.flatMap((secret) => [secret, unescape(secret)]))].filter((secret) => secret !== '');
}
