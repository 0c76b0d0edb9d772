import { afterAll, beforeAll, beforeEach, expect, it } from '@jest/globals';
import type { ModuleMetadata, Type } from '@nestjs/common';
import { LockService } from 'nestjs-locked';
import { PasswordResetController } from '../../../../docs/snippets/cool-down/password-reset.controller.js';
import { NightlyImportService } from '../../../../docs/snippets/nightly-import/nightly-import.service.js';
import { OrdersRepository } from '../../../../docs/snippets/nightly-import/orders.repository.js';
import { AppModule as RentalsModule } from '../../../../docs/snippets/reservations/app.module.js';
import { AppModule as ReportsModule } from '../../../../docs/snippets/task-scheduling/app.module.js';
import { ReportsService } from '../../../../docs/snippets/task-scheduling/reports.service.js';
import { DocumentsController } from '../../../../docs/snippets/who-is-editing/documents.controller.js';
import { closeApp, type HttpClient, startHttpApp } from '../../../support/applications/apps.js';
import { MessageCollector } from '../../../support/applications/message-collector.js';
import { type RedisServer, startRedisServer } from '../../../support/servers/redis-server.js';
import { until } from '../../../support/time/until.js';

// These tests run the root modules of the pages about jobs and reservations, with several replicas on one Redis.
let redis: RedisServer;
let log: MessageCollector;
beforeAll(async () => {
  redis = await startRedisServer();
  process.env['REDIS_URL'] = redis.url;
});
beforeEach(() => {
  log = new MessageCollector();
});
afterAll(() => redis?.stop());

/** Starts a replica, and waits until it has reached Redis, because a busy machine may need long for that. */
async function start(module: Type, additions: ModuleMetadata = {}): Promise<HttpClient> {
  const replica = await startHttpApp({ imports: [module], ...additions }, log);
  await until('Redis responds', () => replica.app.get(LockService).inspect('any'));
  return replica;
}

const startDocuments = () => start(RentalsModule, { controllers: [DocumentsController] });
const startCooldown = () => start(RentalsModule, { controllers: [PasswordResetController] });

const asUser = (user: string, method = 'POST'): RequestInit => ({ method, headers: { 'x-user': user } });

it('task scheduling: sends no report twice', async () => {
  const replicas = [await start(ReportsModule), await start(ReportsModule)];
  const earlierCount = log.getMessages(ReportsService).length;
  await until('a report is sent', () => log.getMessages(ReportsService).length > earlierCount);
  await Promise.all(replicas.map(({ app }) => closeApp(app)));
  const reports = log.getMessages(ReportsService);
  expect(reports).toEqual([...new Set(reports)]);
});

it('nightly import: imports a day when the method is called', async () => {
  const { app } = await start(ReportsModule, { providers: [NightlyImportService, OrdersRepository] });
  await app.get(NightlyImportService).importYesterday();
  expect(log.getMessages(OrdersRepository)).toContainEqual(expect.stringMatching(/orders of \d{4}-\d\d-\d\d$/));
});

it('reservations: one replica respects and releases the reservation of another', async () => {
  const [a, b] = [await start(RentalsModule), await start(RentalsModule)];
  expect((await a('/cars/7/reservation', asUser('ann'))).status).toBe(201);
  expect((await b('/cars/7/reservation', asUser('ben'))).status).toBe(409);
  expect(await (await b('/cars/7/reservation', asUser('ann', 'DELETE'))).json()).toEqual({ released: true });
});

it('who is editing: names the editor after a restart, and lets only her extend and release the document', async () => {
  const editor = async (replica: HttpClient, method: string, user: string): Promise<unknown> =>
    (await replica('/documents/1/editor', asUser(user, method))).json();
  const [stopped, b] = [await startDocuments(), await startDocuments()];
  /** Lets Ann's reservation last for an hour, so that it outlasts a slow restart. Returns its end. */
  const prolong = async (): Promise<Date> =>
    (await b.app.get(LockService).extendReservation({ key: 'document:1', owner: 'ann' }, { ttlMs: 3_600_000 }))!
      .expiresAt;
  await editor(stopped, 'POST', 'ann');
  const end = await prolong();
  await closeApp(stopped.app);
  const a = await startDocuments();

  expect(await editor(b, 'POST', 'bob')).toEqual({ owner: 'ann', expiresAt: end.toISOString() });
  expect([await editor(b, 'PUT', 'bob'), await editor(a, 'DELETE', 'bob')]).toEqual([false, false]);
  // A reload (POST) and a heartbeat (PUT) both let the reservation end a minute from now, instead of in an hour.
  for (const method of ['POST', 'PUT']) {
    const oldEnd = await prolong();
    await editor(b, method, 'ann');
    const { expiresAt } = (await editor(a, 'POST', 'bob')) as { readonly expiresAt: string };
    expect(Date.parse(expiresAt)).toBeLessThan(oldEnd.getTime() - 1_800_000);
  }
  expect([await editor(b, 'PUT', 'ann'), await editor(a, 'DELETE', 'ann')]).toEqual([true, true]);
  expect(await editor(b, 'POST', 'bob')).toMatchObject({ owner: 'bob' });
  expect(await editor(a, 'PUT', 'ann')).toBe(false);
});

it('cooldown: sends one email to each user, also after a restart and for another spelling of the ID', async () => {
  const stopped = await startCooldown();
  await stopped('/users/7/password-reset', { method: 'POST' });
  await closeApp(stopped.app);
  for (const replica of [await startCooldown(), await startCooldown()])
    for (const user of ['7', '07', '8']) await replica(`/users/${user}/password-reset`, { method: 'POST' });
  expect(log.getMessages(PasswordResetController)).toEqual([
    'Sending an email to user 7',
    'Sending an email to user 8',
  ]);
});
