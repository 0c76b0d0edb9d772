import { casBugs } from './cas.bugs.js';
import { coreBugs } from './core.bugs.js';
import { redisBugs } from './redis.bugs.js';
import { reservationsBugs } from './reservations.bugs.js';
import { zooKeeperBugs } from './zookeeper.bugs.js';
import { type PlantedBug } from './planted-bug.js';

export const plantedBugs: readonly PlantedBug[] = [
  ...coreBugs,
  ...casBugs,
  ...redisBugs,
  ...zooKeeperBugs,
  ...reservationsBugs,
];
