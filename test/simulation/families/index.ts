import { createCasFamily, createCasReservationsFamily } from './cas.family.js';
import { type Family } from './family.js';
import { createMemoryFamily, createMemoryReservationsFamily } from './memory.family.js';
import { createRedisFamily, createRedisReservationsFamily } from './redis.family.js';
import { createZooKeeperFamily } from './zookeeper.family.js';

/** All families, without planted bugs. */
export const families: readonly Family[] = [
  createMemoryFamily(),
  createCasFamily(),
  createRedisFamily(),
  createZooKeeperFamily(),
  createMemoryReservationsFamily(),
  createCasReservationsFamily(),
  createRedisReservationsFamily(),
];
