// Uses every entry point of the package. The test bundles this file, and runs the bundle without node_modules.
import 'reflect-metadata';
import assert from 'node:assert';
import { Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { ExpressAdapter } from '@nestjs/platform-express';
import { TerminusModule } from '@nestjs/terminus';
import { JobScheduler, LockManager, LockModule } from 'nestjs-locked';
import { CasBackend } from 'nestjs-locked/backend';
import { EtcdBackend } from 'nestjs-locked/etcd';
import { MongoBackend } from 'nestjs-locked/mongodb';
import { MysqlBackend } from 'nestjs-locked/mysql';
import { PostgresBackend } from 'nestjs-locked/postgres';
import { SharedMemoryBackend } from 'nestjs-locked/shared-memory';
import { describeBackendConformance } from 'nestjs-locked/conformance';
import { SqliteBackend } from 'nestjs-locked/sqlite';
import { LockDashboardModule } from 'nestjs-locked/dashboard';
import { MemoryBackend } from 'nestjs-locked/memory';
import { NestLocksStore } from 'nestjs-locked/nestjs-locks';
import { LockTelemetryModule } from 'nestjs-locked/opentelemetry';
import { RedisBackend } from 'nestjs-locked/redis';
import { LockHealthIndicator } from 'nestjs-locked/terminus';
import { TestingBackend } from 'nestjs-locked/testing';
import { fenceTableSql } from 'nestjs-locked/transactions';
import { ZooKeeperBackend } from 'nestjs-locked/zookeeper';

class AppModule {}

async function main() {
  const { redis, postgres, mysql, mongodb, etcd, zooKeeper } = JSON.parse(process.argv[2]);
  const backends = {
    memory: new MemoryBackend(),
    testing: new TestingBackend(),
    redis: new RedisBackend({ url: redis }),
    postgres: new PostgresBackend({ url: postgres, createTable: true }),
    mysql: new MysqlBackend({ url: mysql, createTable: true }),
    mongodb: new MongoBackend({ url: mongodb }),
    etcd: new EtcdBackend({ url: etcd }),
    sharedMemory: new SharedMemoryBackend({ buffer: SharedMemoryBackend.allocate() }),
    zooKeeper: new ZooKeeperBackend({ connect: zooKeeper }),
  };
  assert(backends.postgres instanceof CasBackend);
  const locked = [];
  for (const [name, backend] of Object.entries(backends)) {
    const locks = new LockManager({ backend });
    await locks.run('key', () => locked.push(name));
    await locks.close();
  }
  await new NestLocksStore(new MemoryBackend()).acquire('key', 'owner', 1_000);
  const cases = [];
  const runner = { describe: (_, body) => body(), it: (name) => cases.push(name) };
  describeBackendConformance({ name: 'memory', connect: () => new MemoryBackend() }, runner);

  Module({
    imports: [
      LockModule.forRoot(),
      LockDashboardModule.forRoot({ insecure: true }),
      LockTelemetryModule.forRoot(),
      TerminusModule,
    ],
    providers: [LockHealthIndicator],
  })(AppModule);
  const app = await NestFactory.create(AppModule, new ExpressAdapter(), { logger: ['error', 'warn'] });
  await app.listen(0, '127.0.0.1');
  const page = await fetch(`${await app.getUrl()}/locks`);
  const text = await page.text();
  const health = await app.get(LockHealthIndicator).pingCheck('locks');
  await new Promise((resolve, reject) => {
    app.get(JobScheduler).set('job', { cron: '* * * * * *' }, resolve).catch(reject);
  });
  await app.close();
  const answers = { locked, page: page.status, hasPage: text.includes('</html>'), health: health.locks.status };
  console.log(JSON.stringify({ ...answers, hasCases: cases.length > 0, hasFence: fenceTableSql('postgres') !== '' }));
}

/** This needs a process of its own, because the native drivers are built for different versions of Node.js. */
async function lockWithSqlite() {
  assert.equal(process.getBuiltinModule('node:sqlite'), undefined);
  const locks = new LockManager({ backend: new SqliteBackend({ file: 'locks.sqlite' }) });
  await locks.run('key', () => console.log(JSON.stringify({ locked: ['sqlite'] })));
  await locks.close();
}

void (process.argv[2] === 'sqlite' ? lockWithSqlite() : main());
