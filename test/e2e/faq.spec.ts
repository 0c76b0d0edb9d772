// The answers of docs/faq.md about leaders and jobs. Those about overrides are in locked.spec.ts and
// startup-check.spec.ts.
import { beforeEach, expect, it, jest } from '@jest/globals';
import { Injectable } from '@nestjs/common';
import { Cron, ScheduleModule } from '@nestjs/schedule';
import { LeaderElection, type Lock, LockModule, LockService, OnOneInstance, WithoutOverlapping } from 'nestjs-locked';
import { TestingBackend } from 'nestjs-locked/testing';
import { advanceSeconds, freezeTime, LogCollector, startApp } from '../support/applications/apps.js';

beforeEach(() => {
  freezeTime();
  jest.setSystemTime(Date.parse('2027-03-01T00:00:05Z'));
});

it('a leader steps down with lock.release(), keeps its key until its hooks have returned, and competes again', async () => {
  const [backend, log] = [new TestingBackend(), new LogCollector()];
  const events: string[] = [];
  let term: Lock | undefined;
  let isRunning = true;
  for (const name of ['one', 'two']) {
    @Injectable()
    @LeaderElection('poller')
    class Poller {
      onLeadershipAcquired(lock: Lock): void {
        term = lock;
        events.push(`${name} leads`);
      }

      async onLeadershipLost(): Promise<void> {
        if (isRunning) await new Promise((resolve) => setTimeout(resolve, 2_000));
        events.push(`${name} stops`);
      }
    }
    await startApp({ imports: [LockModule.forRoot({ backend, drainMs: 0 })], providers: [Poller] }, log);
  }
  for (let round = 0; round < 2; round += 1) {
    await advanceSeconds(5);
    void term!.release();
  }
  await advanceSeconds(5);
  isRunning = false;
  expect([events, log.errors]).toEqual([['one leads', 'one stops', 'two leads', 'two stops', 'one leads'], []]);
});

it('a reservation of the key of @WithoutOverlapping pauses a job on all replicas', async () => {
  const backend = new TestingBackend();
  let runs = 0;
  @Injectable()
  class Imports {
    @Cron('*/10 * * * * *')
    @OnOneInstance()
    @WithoutOverlapping({ key: 'import' })
    async run(): Promise<void> {
      runs += 1;
    }
  }
  const start = () =>
    startApp({
      imports: [ScheduleModule.forRoot(), LockModule.forRoot({ backend, drainMs: 0 })],
      providers: [Imports],
    });
  const [one, two] = [(await start()).get(LockService), (await start()).get(LockService)];
  expect(await one.reserve('import', { owner: 'maintenance', ttlMs: 3_600_000 })).toMatchObject({ reserved: true });
  await advanceSeconds(30);
  expect(runs).toBe(0);
  await two.releaseReservation({ key: 'import', owner: 'maintenance' });
  await advanceSeconds(30);
  expect(runs).toBe(3);
});
