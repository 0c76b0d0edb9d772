// One replica of an application. It is copied next to a build of the package, and uses only the public API.
import 'reflect-metadata';
import { appendFileSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { Injectable, Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { Cron, Interval, ScheduleModule, Timeout } from '@nestjs/schedule';
import { currentTick, LockModule, LockService, OnOneInstance } from 'nestjs-locked';
import { PostgresBackend } from 'nestjs-locked/postgres';
import { RedisBackend } from 'nestjs-locked/redis';

export interface Settings {
  readonly url: string;
  readonly hasJobs: boolean;
}

export type Commands = typeof commands;
export type Command = { [Name in keyof Commands]: [Name, ...Parameters<Commands[Name]>] }[keyof Commands];

const { url, hasJobs } = JSON.parse(process.argv[2]!) as Settings;

@Injectable()
class Jobs {
  @Cron('* * * * * *')
  @OnOneInstance()
  async cron(): Promise<void> {
    console.log(`cron ${currentTick()?.getTime()}`);
  }

  @Interval(1_000)
  @OnOneInstance()
  async interval(): Promise<void> {
    console.log(`interval ${currentTick()?.getTime()}`);
  }

  @Timeout(5)
  @OnOneInstance()
  async timeout(): Promise<void> {
    console.log(`timeout ${currentTick()?.getTime()}`);
  }
}

const backend = url.startsWith('redis') ? new RedisBackend({ url }) : new PostgresBackend({ url, createTable: true });

@Module({ imports: [ScheduleModule.forRoot(), LockModule.forRoot({ backend })], providers: hasJobs ? [Jobs] : [] })
class AppModule {}

const app = await NestFactory.createApplicationContext(AppModule, { logger: ['error'] });
const locks = app.get(LockService);

const commands = {
  /** Runs sections in two loops. Each section appends a fencing token to the file when it begins, and when it ends. */
  async contend(keys: string[], file: string, sections: number) {
    const loop = async (): Promise<void> => {
      for (let count = 0; count < sections; count += 2) {
        await locks.run(keys, async ({ fencingTokens }) => {
          const line = `${fencingTokens.get(keys[0]!)}\n`;
          appendFileSync(file, line);
          await sleep(2);
          appendFileSync(file, line);
        });
      }
    };
    await Promise.all([loop(), loop()]);
    return 'done';
  },
  tryLock: (key: string) => locks.run(key, { waitMs: 0 }, () => 'acquired'),
  async reserve(key: string, owner: string) {
    const result = await locks.reserve(key, { owner, ttlMs: 600_000 });
    return result.reserved ? result.reservation.handle : `reserved by ${result.holder.owner}`;
  },
  extend: async (handle: string) => (await locks.extendReservation(handle, { ttlMs: 600_000 }))?.owner,
  runWithReservation: (handle: string) => locks.runWithReservation(handle, () => 'ran'),
  release: (handle: string) => locks.releaseReservation(handle),
};

process.on('message', ([name, ...args]: Command) => {
  const result: Promise<unknown> = Reflect.apply(commands[name], commands, args);
  void result.catch((error: Error) => error.name).then((answer) => process.send!(answer ?? null));
});
process.once('SIGTERM', () => void app.close().then(() => process.disconnect()));
console.log('ready');
