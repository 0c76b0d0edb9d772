import type { LockBackend } from 'nestjs-locked/backend';
import { MysqlBackend } from 'nestjs-locked/mysql';
import { PostgresBackend } from 'nestjs-locked/postgres';
import { type Database } from './database.js';
import { MariaDatabase } from './mariadb.database.js';
import { PostgresDatabase } from './postgres.database.js';

const isMySql = (url: string): boolean => url.startsWith('mysql');

export function openDatabase(url: string): Database {
  return isMySql(url) ? new MariaDatabase(url) : new PostgresDatabase(url);
}

/** Returns a backend that keeps the locks in the same database. */
export function createBackend(url: string): LockBackend {
  const options = { url, createTable: true };
  return isMySql(url) ? new MysqlBackend(options) : new PostgresBackend(options);
}
