import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { SqliteBackend } from 'nestjs-locked/sqlite';
import { type SharedBackend } from './shared-backend.js';

/** Needs no server, only Node 22.13 or newer, or the package better-sqlite3. */
const sqlite: SharedBackend = {
  async start() {
    const folder = await mkdtemp(join(tmpdir(), 'ticket-sale-'));
    const stop = (): Promise<void> => rm(folder, { recursive: true });
    const backend = new SqliteBackend({ file: join(folder, 'locks.sqlite') });
    try {
      // Fails now, and not in the middle of the sale, if this Node has no SQLite.
      await backend.inspect('a');
    } catch (error) {
      await stop();
      throw error;
    } finally {
      await backend.close();
    }
    return { address: join(folder, 'locks.sqlite'), stop };
  },
  connect: (file) => new SqliteBackend({ file: String(file) }),
};
export default sqlite;
