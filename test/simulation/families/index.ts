import { createBusyKeysFamily } from './busy-keys.family.js';
import { createCasFamily, createCasReservationsFamily } from './cas.family.js';
import { createDeploymentsFamily } from './deployments.family.js';
import { type Family } from './family.js';
import { createLongListsFamily } from './long-lists.family.js';
import { createMemoryFamily, createMemoryReservationsFamily } from './memory.family.js';
import { createRedisFamily, createRedisReservationsFamily, createRedisStandbyFamily } from './redis.family.js';
import { createZooKeeperEvictionsFamily, createZooKeeperFamily } from './zookeeper.family.js';

const lockFamilies = [createMemoryFamily(), createCasFamily(), createRedisFamily(), createZooKeeperFamily()];

/** All families, without planted bugs. */
export const families: readonly Family[] = [
  ...lockFamilies,
  ...lockFamilies.map(createDeploymentsFamily),
  // A back-off is the work of the core alone, and the other families cover its requests.
  createBusyKeysFamily(createMemoryFamily()),
  createMemoryReservationsFamily(),
  createCasReservationsFamily(),
  createRedisReservationsFamily(),
  createRedisStandbyFamily(),
  createZooKeeperEvictionsFamily(),
  ...[createRedisFamily(), createRedisStandbyFamily()].map(createLongListsFamily),
];
