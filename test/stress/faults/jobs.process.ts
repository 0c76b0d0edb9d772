// One replica of an application with jobs on one replica. Tells the parent of each run, and of each event of a tick.
import 'reflect-metadata';
import { setTimeout as sleep } from 'node:timers/promises';
import { Injectable, Module, type Type } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { Cron, ScheduleModule, Timeout } from '@nestjs/schedule';
import { JobScheduler, LockModule, LockService, OnOneInstance } from 'nestjs-locked';
import type { RecordStore, StoredRecord } from '../../../lib/entries/backend.js';
import { JOB_PREFIX, type OutcomeEntry, parseJobRecord } from '../../../lib/features/jobs/records/job-record.js';
import { type BackendAddress, openBackend } from '../../support/backends/backend-address.js';

export interface Settings {
  readonly address: BackendAddress;
  /** How many jobs run each second. The even ones are decorated, and the odd ones are added at run time. */
  readonly jobs: number;
  /** For how long this replica computes without a pause at its start, in milliseconds. */
  readonly busyMs: number;
}

/**
 * What happened to the run with this key: `began`, `ended`, or the outcome of an event. `writing` and `written` enclose
 * the write of an outcome and its event.
 */
export type Message = 'ready' | readonly [key: string, what: string];

const EACH_SECOND = '* * * * * *';
const { address, jobs, busyMs } = JSON.parse(process.argv[2]!) as Settings;
const send = (message: Message): void => void process.send!(message);

function compute(ms: number): void {
  for (const end = Date.now() + ms; Date.now() < end;);
}

/** Each seventh run is long enough to have a heartbeat. */
async function work(): Promise<void> {
  const key = LockService.current()!.key.replace('nestjs-locked:tick:', '');
  send([key, 'began']);
  await sleep(Math.random() < 1 / 7 ? 3_000 : 100);
  send([key, 'ended']);
}

function createDecoratedJob(number: number): Type {
  @Injectable()
  class DecoratedJob {
    @Cron(EACH_SECOND)
    @OnOneInstance({ key: `job ${number}` })
    run(): Promise<void> {
      return work();
    }
  }
  return DecoratedJob;
}

const numbers = Array.from({ length: jobs }, (_, number) => number);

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

/** Returns the keys of the runs that an event or an entry stands for. A gap has several. */
function getKeys(job: string, { firstTick, count }: NonNullable<OutcomeEntry['gap']>): string[] {
  return Array.from({ length: count }, (_, n) => {
    const tick = new Date(firstTick + n * 1_000).toISOString().replace('.000', '');
    return `${job}@${tick}`;
  });
}

/** Tells the parent which new outcomes are being written, because a kill at that moment loses their events. */
function announceWrites(records: RecordStore): void {
  const [read, write] = [records.read.bind(records), records.write.bind(records)];
  const storedIds = new Set<string>();
  /** After a conflict, the next write of an outcome begins before the end of the previous one is announced. */
  const latestWrites = new Map<string, object | undefined>();
  const getOutcomes = (record?: { readonly value: string }) => (record && parseJobRecord(record.value)?.recent) ?? [];
  const remember = (record: StoredRecord | undefined): StoredRecord | undefined => {
    for (const { id } of getOutcomes(record)) storedIds.add(id);
    return record;
  };
  records.read = async (name) => remember(await read(name));
  records.write = async (name, next, version) => {
    const keys = getOutcomes(next)
      .filter(({ id, outcome }) => !storedIds.has(id) && outcome !== 'completed')
      .flatMap(({ tick, gap }) => getKeys(name.slice(JOB_PREFIX.length), gap ?? { firstTick: tick, count: 1 }));
    for (const key of keys) {
      latestWrites.set(key, next);
      send([key, 'writing']);
    }
    const result = await write(name, next, version);
    if (!result.ok) remember(result.current);
    setImmediate(() => {
      for (const key of keys) if (latestWrites.get(key) === next) send([key, 'written']);
    });
    return result;
  };
}

const backend = await openBackend(address, 2_000);
announceWrites(backend.records);

@Module({
  imports: [ScheduleModule.forRoot(), LockModule.forRoot({ backend })],
  providers: [Start, ...numbers.filter((number) => number % 2 === 0).map(createDecoratedJob)],
})
class AppModule {}

const app = await NestFactory.createApplicationContext(AppModule, { logger: false });
app.get(LockService).subscribe((event) => {
  if (event.type !== 'tick') return;
  if (event.key === 'Start.migrate') return send([`${event.key}@start`, event.outcome]);
  const ticks = { firstTick: Number(event.firstPlannedAt ?? event.plannedAt), count: event.count };
  // These jobs may overlap, so the only reason for a skip is that the next tick is due.
  const isEarlySkip = event.outcome === 'skipped' && Date.now() < Number(event.plannedAt) + 1_000;
  for (const key of getKeys(event.key, ticks)) send([key, isEarlySkip ? 'skipped without a reason' : event.outcome]);
});
process.on('message', (ms) => compute(ms as number));
process.once('SIGTERM', () => void app.close().then(() => process.disconnect()));
for (const number of numbers.filter((each) => each % 2 === 1))
  await app.get(JobScheduler).set(`job ${number}`, { cron: EACH_SECOND }, work);
send('ready');
