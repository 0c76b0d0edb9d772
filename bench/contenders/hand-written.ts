import { randomUUID } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { Redis } from 'ioredis';
import mysql from 'mysql2/promise';
import pg from 'pg';
import { LEASE_MS, type Open, POLL_MS, type Run, toRun } from './contender.js';

const COMPARE_AND_DELETE = `if redis.call('GET', KEYS[1]) == ARGV[1] then return redis.call('DEL', KEYS[1]) end return 0`;

const CREATE = 'CREATE TABLE IF NOT EXISTS locks_by_hand (name VARCHAR(255) PRIMARY KEY, owner VARCHAR(36) NOT NULL)';

/** Both SQL drivers use as many connections by default, and so do the stores of nestjs-locked. */
const CONNECTIONS = 10;

const DUPLICATE_KEY = 11000;

/** The locks that most applications would write without a package. On a database, a crash leaves the row behind. */
export const handWritten = {
  async onRedis(url) {
    const client = new Redis(url);
    const release = (await client.script('LOAD', COMPARE_AND_DELETE)) as string;
    return createPollingRun(
      async (key, owner) => (await client.set(key, owner, 'PX', LEASE_MS, 'NX')) === 'OK',
      (key, owner) => client.evalsha(release, 1, key, owner),
    );
  },
  async onPostgres(connectionString) {
    const pool = new pg.Pool({ connectionString, max: CONNECTIONS });
    await pool.query(CREATE);
    const insert = 'INSERT INTO locks_by_hand (name, owner) VALUES ($1, $2) ON CONFLICT DO NOTHING';
    return createPollingRun(
      async (key, owner) => (await pool.query(insert, [key, owner])).rowCount === 1,
      (key, owner) => pool.query('DELETE FROM locks_by_hand WHERE name = $1 AND owner = $2', [key, owner]),
    );
  },
  async onMysql(uri) {
    const pool = mysql.createPool({ uri, connectionLimit: CONNECTIONS });
    await pool.query(CREATE);
    const insert = 'INSERT IGNORE INTO locks_by_hand (name, owner) VALUES (?, ?)';
    return createPollingRun(
      async (key, owner) => (await pool.query<mysql.ResultSetHeader>(insert, [key, owner]))[0].affectedRows === 1,
      (key, owner) => pool.query('DELETE FROM locks_by_hand WHERE name = ? AND owner = ?', [key, owner]),
    );
  },
  async onMongoDb(url) {
    const { MongoClient, MongoServerError } = await import('mongodb');
    const client = new MongoClient(url, { maxPoolSize: CONNECTIONS, writeConcern: { w: 'majority', journal: true } });
    const locks = client.db().collection<{ _id: string; owner: string }>('locks_by_hand');
    return createPollingRun(
      async (key, owner) => {
        try {
          await locks.insertOne({ _id: key, owner });
          return true;
        } catch (error) {
          if (error instanceof MongoServerError && error.code === DUPLICATE_KEY) return false;
          throw error;
        }
      },
      (key, owner) => locks.deleteOne({ _id: key, owner }),
    );
  },
} satisfies Record<string, Open>;

function createPollingRun(
  tryAcquire: (key: string, owner: string) => Promise<boolean>,
  release: (key: string, owner: string) => Promise<unknown>,
): Run {
  return toRun(async (key) => {
    const owner = randomUUID();
    while (!(await tryAcquire(key, owner))) await sleep(POLL_MS);
    return () => release(key, owner);
  });
}
