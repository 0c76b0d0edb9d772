import { hostname } from 'node:os';
import type { LockOwner } from './lock-event.interface.js';

/** Returns the description of this process for a claim; undefined: none. */
export type OwnerAt = (operation: string | undefined) => string | undefined;

/** In bytes of JSON. Together with a pid of ten digits and the punctuation they fit into the 200 bytes of a claim. */
const MOST_BYTES = { application: 48, host: 60, operation: 72 };

/** Describes this process as a JSON array, which is one line of text and takes about a microsecond. */
export function ownerOf(application: string | undefined = process.env.npm_package_name): OwnerAt {
  const named = application === undefined ? 'null' : encoded(application, MOST_BYTES.application);
  const ofProcess = `[${named},${encoded(hostname(), MOST_BYTES.host)},${process.pid}`;
  const withoutOperation = `${ofProcess}]`;
  return (operation) =>
    operation === undefined ? withoutOperation : `${ofProcess},${encoded(operation, MOST_BYTES.operation)}]`;
}

/** Returns undefined for a text that is no description, such as one of another version. */
export function parseOwner(text: string | undefined): LockOwner | undefined {
  if (text === undefined) return undefined;
  try {
    const facts: unknown = JSON.parse(text);
    if (!Array.isArray(facts)) return undefined;
    const [application, host, pid, operation] = facts as unknown[];
    const textOf = (fact: unknown): string | undefined => (typeof fact === 'string' ? fact : undefined);
    return {
      application: textOf(application),
      host: textOf(host),
      pid: typeof pid === 'number' ? pid : undefined,
      operation: textOf(operation),
    };
  } catch {
    return undefined;
  }
}

/** Returns the text as JSON, shortened between two characters if it is too long. */
function encoded(text: string, mostBytes: number): string {
  const kept = Array.from(text.slice(0, mostBytes));
  let json = JSON.stringify(text);
  while (Buffer.byteLength(json) > mostBytes) {
    kept.pop();
    json = JSON.stringify(`${kept.join('')}…`);
  }
  return json;
}
