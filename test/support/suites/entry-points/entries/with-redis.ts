import { bullmqEntryPoints } from './bullmq.js';
import { redisEntryPoints } from './microservices.js';

/** The ways in which Nest calls a method that need a Redis server. */
export const entriesWithRedis = { ...redisEntryPoints, ...bullmqEntryPoints };
