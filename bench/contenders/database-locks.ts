import mysql from 'mysql2/promise';
import pg from 'pg';
import { type Open, toRun, WAIT_TIMEOUT_MS } from './contender.js';

/** The locks that databases have built in. They belong to a connection, so each `Run` serves only one caller. */
export const databaseLocks = {
  async onPostgres(connectionString) {
    const client = new pg.Client({ connectionString });
    await client.connect();
    return toRun(async (key) => {
      await client.query('SELECT pg_advisory_lock(hashtext($1))', [key]);
      return () => client.query('SELECT pg_advisory_unlock(hashtext($1))', [key]);
    });
  },
  async onMysql(uri) {
    const connection = await mysql.createConnection(uri);
    return toRun(async (key) => {
      await connection.query('SELECT GET_LOCK(?, ?)', [key, WAIT_TIMEOUT_MS / 1_000]);
      return () => connection.query('SELECT RELEASE_LOCK(?)', [key]);
    });
  },
} satisfies Record<string, Open>;
