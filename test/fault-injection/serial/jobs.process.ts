// One replica of an application with jobs on one replica. Tells the parent of each run, and of each event of a tick.
import 'reflect-metadata';
import { setTimeout as sleep } from 'node:timers/promises';
import { Injectable, Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { Cron, ScheduleModule, Timeout } from '@nestjs/schedule';
import { LockModule, LockService, OnOneInstance } from 'nestjs-locked';
import { type BackendAddress, openBackend } from '../../support/backend-address.js';

export interface Settings {
  readonly address: BackendAddress;
  /** How many jobs run each second. */
  readonly jobs: number;
  /** For how long this replica computes without a pause at its start, in milliseconds. */
  readonly busyMs: number;
}

/** What happened to the run with this key: `began`, `ended`, or the outcome of an event. */
export type Message = 'ready' | readonly [key: string, what: string];

const { address, jobs, busyMs } = JSON.parse(process.argv[2]!) as Settings;
const send = (message: Message): void => void process.send!(message);

function compute(ms: number): void {
  for (const end = Date.now() + ms; Date.now() < end;);
}

/** Each seventh run is long enough to have a heartbeat. */
async function work(): Promise<void> {
  const { key } = LockService.current()!;
  send([key, 'began']);
  await sleep(Math.random() < 1 / 7 ? 3_000 : 100);
  send([key, 'ended']);
}

const eachSecond = Array.from({ length: jobs }, (_, number) => {
  @Injectable()
  class Job {
    @Cron('* * * * * *')
    @OnOneInstance({ key: `job ${number}`, crashRetries: Number(number === 0) })
    run(): Promise<void> {
      return work();
    }
  }
  return Job;
});

@Injectable()
class Start {
  @Timeout(5)
  @OnOneInstance()
  migrate(): Promise<void> {
    return work();
  }

  @Timeout(5)
  warmUp(): void {
    compute(busyMs);
  }
}

@Module({
  imports: [ScheduleModule.forRoot(), LockModule.forRoot({ backend: await openBackend(address, 2_000) })],
  providers: [Start, ...eachSecond],
})
class AppModule {}

const app = await NestFactory.createApplicationContext(AppModule, { logger: false });
app.get(LockService).subscribe((event) => event.type === 'tick' && send([event.key, event.outcome]));
process.on('message', (ms) => compute(ms as number));
process.once('SIGTERM', () => void app.close().then(() => process.disconnect()));
send('ready');
