import { createRequire } from 'node:module';

/** Loads a package. It is not installed when types are checked, so the caller declares the part that it uses. */
export function loadPeer<T>(name: string): T {
  return createRequire(new URL('../peers/package.json', import.meta.url))(name) as T;
}
