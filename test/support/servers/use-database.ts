import { afterAll, beforeAll } from '@jest/globals';
import { type Database } from '../../../demo/break-the-lock/database.js';
import { openDatabase } from '../../../demo/break-the-lock/open-database.js';

export type StartServer = () => Promise<{ readonly url: string; stop(): Promise<void> }>;

/** Starts a server for the tests of a `describe` block. `database` and `url` return it while a test runs. */
export function useDatabase(start: StartServer): { readonly database: () => Database; readonly url: () => string } {
  let server: Awaited<ReturnType<StartServer>>;
  let database: Database;
  beforeAll(async () => {
    server = await start();
    database = openDatabase(server.url);
  });
  afterAll(async () => {
    await database?.close();
    await server?.stop();
  });
  return { database: () => database, url: () => server.url };
}
