import { Redis } from 'ioredis';
import mysql from 'mysql2/promise';
import { LockManager } from 'nestjs-locked';
import pg from 'pg';
import { type Open, type Run, WAIT_TIMEOUT_MS } from '../contenders/contender.js';
import { connectEtcd, connectZooKeeper, coordinationServices } from '../contenders/coordination-services.js';
import { createBackend } from '../contenders/create-backend.js';
import { databaseLocks } from '../contenders/database-locks.js';
import { handWritten } from '../contenders/hand-written.js';
import type { Database } from '../servers.js';

/** Sends a request that costs the server almost nothing. */
export type Ping = () => Promise<unknown>;

/** Connects to each kind of server, to measure its round trip. */
export const pings = {
  async Redis(url) {
    const client = new Redis(url);
    return () => client.ping();
  },
  async PostgreSQL(connectionString) {
    const pool = new pg.Pool({ connectionString });
    return () => pool.query('SELECT 1');
  },
  async MariaDB(uri) {
    const pool = mysql.createPool(uri);
    return () => pool.query('SELECT 1');
  },
  async MongoDB(url) {
    const { MongoClient } = await import('mongodb');
    const database = new MongoClient(url).db();
    return () => database.command({ ping: 1 });
  },
  async ZooKeeper(url) {
    const client = await connectZooKeeper(url);
    return () => client.exists('/', false);
  },
  async etcd(url) {
    const post = connectEtcd(url);
    return () => post('/v3/maintenance/status', {});
  },
} satisfies Record<Database, (url: string) => Promise<Ping>>;

/** The contenders for a busy key on a database. `open` connects one replica. */
export const setups = {
  'nestjs-locked on Redis': { database: 'Redis', open: openNestjsLocked },
  'nestjs-locked on PostgreSQL': { database: 'PostgreSQL', open: openNestjsLocked },
  pg_advisory_lock: { database: 'PostgreSQL', open: databaseLocks.onPostgres },
  'nestjs-locked on MariaDB': { database: 'MariaDB', open: openNestjsLocked },
  GET_LOCK: { database: 'MariaDB', open: databaseLocks.onMysql },
  'nestjs-locked on MongoDB': { database: 'MongoDB', open: openNestjsLocked },
  'by hand on MongoDB': { database: 'MongoDB', open: handWritten.onMongoDb },
  'nestjs-locked on ZooKeeper': { database: 'ZooKeeper', open: openNestjsLocked },
  'the recipe of ZooKeeper': { database: 'ZooKeeper', open: coordinationServices.onZooKeeper },
  'nestjs-locked on etcd': { database: 'etcd', open: openNestjsLocked },
  'the lock service of etcd': { database: 'etcd', open: coordinationServices.onEtcd },
} satisfies Record<string, { readonly database: Database; readonly open: Open }>;

export type DatabaseContender = keyof typeof setups;

async function openNestjsLocked(url: string): Promise<Run> {
  const locks = new LockManager({ backend: await createBackend(url), waitMs: WAIT_TIMEOUT_MS });
  return (key, body) => locks.run(key, body);
}
