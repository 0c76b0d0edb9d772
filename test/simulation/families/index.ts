import { createCasFamily, createCasReservationsFamily } from './cas.family.js';
import { createDeploymentsFamily } from './deployments.family.js';
import { type Family } from './family.js';
import { createMemoryFamily, createMemoryReservationsFamily } from './memory.family.js';
import { createRedisFamily, createRedisReservationsFamily, createRedisStandbyFamily } from './redis.family.js';
import { createZooKeeperFamily } from './zookeeper.family.js';

const lockFamilies = [createMemoryFamily(), createCasFamily(), createRedisFamily(), createZooKeeperFamily()];

/** All families, without planted bugs. */
export const families: readonly Family[] = [
  ...lockFamilies,
  ...lockFamilies.map(createDeploymentsFamily),
  createMemoryReservationsFamily(),
  createCasReservationsFamily(),
  createRedisReservationsFamily(),
  createRedisStandbyFamily(),
];
