import { hostname } from 'node:os';
import type { LockOwner } from './lock-event.interface.js';

/** Returns the description of this process that is stored with a claim, or undefined if none should be stored. */
export type OwnerEncoder = (operation: string | undefined) => string | undefined;

/**
 * The maximum size of each field, in bytes of JSON. Together with a ten-digit process ID and the punctuation, the
 * fields fit into the 200 bytes of `ClaimRequest.owner`.
 */
const MAX_FIELD_BYTES = { application: 48, host: 60, operation: 72 };

/**
 * Creates an encoder that describes this process as the JSON array `[application, host, pid, operation]`. The result is
 * a single line of text, and encoding it takes about a microsecond.
 */
export function createOwnerEncoder(application: string | undefined = process.env.npm_package_name): OwnerEncoder {
  const applicationJson =
    application === undefined ? 'null' : toTruncatedJson(application, MAX_FIELD_BYTES.application);
  const prefix = `[${applicationJson},${toTruncatedJson(hostname(), MAX_FIELD_BYTES.host)},${process.pid}`;
  const withoutOperation = `${prefix}]`;
  return (operation) =>
    operation === undefined ? withoutOperation : `${prefix},${toTruncatedJson(operation, MAX_FIELD_BYTES.operation)}]`;
}

/**
 * Parses the description of a process. Returns undefined if the text is missing or has an unknown format, for example
 * because another version of this package wrote it.
 */
export function parseOwner(text: string | undefined): LockOwner | undefined {
  if (text === undefined) return undefined;
  try {
    const fields: unknown = JSON.parse(text);
    if (!Array.isArray(fields)) return undefined;
    const [application, host, pid, operation] = fields as unknown[];
    const asString = (field: unknown): string | undefined => (typeof field === 'string' ? field : undefined);
    return {
      application: asString(application),
      host: asString(host),
      pid: typeof pid === 'number' ? pid : undefined,
      operation: asString(operation),
    };
  } catch {
    return undefined;
  }
}

/** Encodes the text as a JSON string of at most `maxBytes` bytes. Longer text is truncated at a character boundary. */
function toTruncatedJson(text: string, maxBytes: number): string {
  const characters = Array.from(text.slice(0, maxBytes));
  let json = JSON.stringify(text);
  while (Buffer.byteLength(json) > maxBytes) {
    characters.pop();
    json = JSON.stringify(`${characters.join('')}…`);
  }
  return json;
}
