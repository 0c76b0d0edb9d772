import { readdirSync } from 'node:fs';
import { type LockBackend } from 'nestjs-locked/backend';

/** A backend that several processes can share. The file `<name>.shared-backend.ts` is for `--backend <name>`. */
export interface SharedBackend {
  /** Whether only the threads of one process can share it. */
  readonly threads?: boolean;
  /** Starts a server for this run, unless an environment variable gives the address of one. */
  start(): Promise<StartedServer>;
  /** Creates the backend that a process gives to LockModule. */
  connect(address: Address): LockBackend;
}

export type Address = string | SharedArrayBuffer;

export interface StartedServer {
  readonly address: Address;
  stop(): Promise<void>;
}

const SUFFIX = '.shared-backend.js';

export function listSharedBackends(): string[] {
  const files = readdirSync(import.meta.dirname).filter((file) => file.endsWith(SUFFIX));
  return files.map((file) => file.slice(0, -SUFFIX.length)).toSorted();
}

export async function loadSharedBackend(name: string): Promise<SharedBackend> {
  const { default: backend } = (await import(`./${name}${SUFFIX}`)) as { default: SharedBackend };
  return backend;
}
