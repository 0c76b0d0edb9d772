import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import type { BackendAddress } from '../backends/backend-address.js';

/** The backend of a child process of the conformance suite. A backend in memory is not shared with the parent. */
export type ConformanceAddress = BackendAddress | { readonly kind: 'memory' } | { readonly kind: 'shared-memory' };

/** The options with which Node runs a TypeScript file of this repository. */
export const TYPESCRIPT_OPTIONS = [
  '--import',
  pathToFileURL(join(import.meta.dirname, '../processes/typescript.mjs')).href,
];

/** Returns the result of `FullFixture.getChildProcessArgs` for a backend of this package. */
export function getConformanceProcessArgs(address: ConformanceAddress): string[] {
  return [...TYPESCRIPT_OPTIONS, join(import.meta.dirname, 'conformance.process.ts'), JSON.stringify(address)];
}
