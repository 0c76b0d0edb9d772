import { NestFactory } from '@nestjs/core';
import { Cluster, type ClusterNode, type RedisOptions } from 'ioredis';
import { LockModule, LockService } from 'nestjs-locked';
import { RedisBackend } from 'nestjs-locked/redis';

/** How an application connects to its servers, as JSON values. */
export type RedisAddress =
  { readonly url: string } | { readonly options: RedisOptions } | { readonly startupNodes: ClusterNode[] };

/** The options that apply to all locks of an application. */
export interface ApplicationOptions {
  readonly leaseMs?: number;
  readonly minReplicas?: number;
}

/** Starts an application, and connects it to Redis. */
export async function startRedisApplication(address: RedisAddress, { leaseMs, minReplicas }: ApplicationOptions) {
  const connection =
    'startupNodes' in address ? { client: new Cluster(address.startupNodes, { lazyConnect: true }) } : address;
  const backend = new RedisBackend({ ...connection, minReplicas, onWarning: () => undefined });
  const app = await NestFactory.createApplicationContext(LockModule.forRoot({ backend, leaseMs }), {
    logger: false,
    abortOnError: false,
  });
  const locks = app.get(LockService);
  await locks.run('start', () => undefined).catch((error: unknown) => app.close().then(() => Promise.reject(error)));
  return { app, backend, locks };
}
