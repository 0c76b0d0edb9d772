import { readdirSync } from 'node:fs';
import { type LockBackend } from 'nestjs-locked/backend';

/** A backend that several processes can share. The file `<name>.shared-backend.ts` is for `--backend <name>`. */
export interface SharedBackend {
  /** Whether only the threads of one process can share it. */
  readonly threads?: boolean;
  /** Whether it has a server, so that `--url` can name one that is already running. */
  readonly hasServer?: boolean;
  /** Starts a temporary server for this run. It ignores variables such as `DATABASE_URL`, which name the user's own. */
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
