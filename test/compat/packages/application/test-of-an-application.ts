import 'reflect-metadata';
import { Injectable, Module } from '@nestjs/common';
import { Test } from '@nestjs/testing';
import { Locked, LockModule, LockNotAcquiredError } from 'nestjs-locked';
import * as cas from 'nestjs-locked/backend';
import * as etcd from 'nestjs-locked/etcd';
import * as postgres from 'nestjs-locked/postgres';
import * as sharedMemory from 'nestjs-locked/shared-memory';
import { LockDashboardModule } from 'nestjs-locked/dashboard';
import * as memory from 'nestjs-locked/memory';
import { LockTelemetryModule } from 'nestjs-locked/opentelemetry';
import { RedisBackend } from 'nestjs-locked/redis';
import * as terminus from 'nestjs-locked/terminus';
import { TestingBackend } from 'nestjs-locked/testing';
import * as transactions from 'nestjs-locked/transactions';
import * as zooKeeper from 'nestjs-locked/zookeeper';

// This file is copied into applications with the installed package, and run there by Jest or Vitest, which define
// these.
type Jest = typeof import('@jest/globals');
declare const it: Jest['it'];
declare const expect: Jest['expect'];

@Injectable()
class Orders {
  @Locked((id: string) => `order:${id}`)
  async ship(id: string): Promise<string> {
    return `${id} shipped`;
  }
}

/** Connects to Redis only when a lock is acquired. */
const backend = new RedisBackend({ url: 'redis://127.0.0.1:1' });

@Module({
  imports: [
    LockModule.forRoot({ backend, name: 'redis' }),
    LockDashboardModule.forRoot({ insecure: true }),
    LockTelemetryModule.forRoot(),
  ],
})
class AppModule {}

it('loads every entry point', () => {
  const loaded = [cas, etcd, postgres, sharedMemory, memory, terminus, transactions, zooKeeper].map((entry) =>
    Object.keys(entry),
  );
  expect(loaded.every((names) => names.length > 0)).toBe(true);
});

it('tests a module with locks', async () => {
  const testing = new TestingBackend();
  const imports = [AppModule, LockModule.forRoot({ backend: testing, waitMs: 0 })];
  const module = await Test.createTestingModule({ imports, providers: [Orders] }).compile();
  const orders = module.get(Orders);
  expect(await orders.ship('7')).toBe('7 shipped');
  await testing.hold('order:7');
  await expect(orders.ship('7')).rejects.toThrow(LockNotAcquiredError);
  await module.close();
});
