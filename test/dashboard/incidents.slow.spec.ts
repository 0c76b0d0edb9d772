import { setTimeout as sleep } from 'node:timers/promises';
import { afterEach, beforeEach, describe, expect, it } from '@jest/globals';
import { startRedisProxy } from '../support/redis-proxy.js';
import { type RedisServer, startRedisServer } from '../support/redis-server.js';
import { type OpenPage, withBrowser } from './browser.js';
import { Replica } from './replicas.js';

/** On a quiet machine, the page needs 3 to 9 seconds. */
const WITHIN_MS = 20_000;

describe('the page of one of three replicas', () => {
  const browser = withBrowser();
  let server: RedisServer;
  let replicas: Replica[];
  let open: OpenPage;

  beforeEach(async () => {
    server = await startRedisServer();
    await start(server.url);
  });

  afterEach(async () => {
    await open?.close();
    await Promise.all(replicas.map((replica) => replica.stop()));
    await server.stop();
  });

  /** Starts the replicas, each of which holds a key, and opens the page of the first one. */
  async function start(...urls: readonly string[]): Promise<void> {
    replicas = await Promise.all([0, 1, 2].map((index) => Replica.start(urls[index % urls.length]!)));
    for (const [index, replica] of replicas.entries()) {
      replica.does({ type: 'nest', site: 'Jobs.work', keys: [`job:${index}`] });
    }
    open = await browser.open(`${replicas[0]!.url}/locks`);
    await open.page.getByText(/^Nothing is wrong\. 3 keys locked\./).waitFor();
    // A process writes its first report three seconds after its first lock.
    await open.page.locator('#processes tbody tr').nth(2).waitFor();
  }

  /** Expects that the first sentence says this soon, and that it comes with advice. */
  async function says(...parts: readonly string[]): Promise<void> {
    const first = open.page.locator('.finding').first();
    const cause = parts.reduce((found, hasText) => found.filter({ hasText }), first.locator('strong'));
    try {
      await cause.waitFor({ timeout: WITHIN_MS });
    } catch (error) {
      throw new Error(`The page says: ${await open.page.locator('#diagnosis').textContent()}`, { cause: error });
    }
    expect((await first.locator('p').textContent())!.length).toBeGreaterThan(30);
    expect(open.complaints).toEqual([]);
  }

  it('names a holder that hangs', async () => {
    replicas[1]!.does({ type: 'nest', site: 'Payments.capture', keys: ['payment:1'] });
    await sleep(200);
    replicas[2]!.does({ type: 'nest', site: 'Orders.cancel', keys: ['payment:1'] });
    await says('`Payments.capture` on', replicas[1]!.name, 'has held payment:1 for', 'while 1 caller waits');
  }, 120_000);

  it('names a lock that is never released', async () => {
    replicas[1]!.does({ type: 'leak', site: 'Payments.capture', keys: ['payment:1'] });
    await sleep(200);
    replicas[2]!.does({ type: 'nest', site: 'Orders.cancel', keys: ['payment:1'] });
    await says('has not released it', '`Payments.capture` on', replicas[1]!.name, 'acquired payment:1');
  }, 120_000);

  it('names a deadlock between two processes', async () => {
    replicas[1]!.does({ type: 'nest', site: 'Orders.ship', keys: ['order:7', 'stock:3'] });
    replicas[2]!.does({ type: 'nest', site: 'Stock.move', keys: ['stock:3', 'order:7'] });
    await says('Deadlock: ', `${replicas[1]!.name} holds order:7 and waits for stock:3`, '`Stock.move` on');
  }, 120_000);

  it('names a deadlock among three processes', async () => {
    for (const [index, replica] of replicas.entries()) {
      replica.does({ type: 'nest', site: 'Rooms.swap', keys: [`room:${index}`, `room:${(index + 1) % 3}`] });
    }
    await says('Deadlock: `Rooms.swap`', 'waits for room:0', 'waits for room:1', 'waits for room:2');
  }, 120_000);

  it('names a blocked event loop', async () => {
    replicas[1]!.does({ type: 'block', forMs: 6_000 });
    await says('did not run for', replicas[1]!.name);
  }, 120_000);

  it('names a paused process', async () => {
    replicas[1]!.pause();
    await says('has been silent for', replicas[1]!.name, 'job:1');
  }, 120_000);

  it('names a Redis server that restarted without its data', async () => {
    await server.restart();
    await says('Redis has forgotten');
  }, 120_000);

  it('names a queue of 2,000 callers, and says when it will be empty', async () => {
    replicas[1]!.does({ type: 'crowd', site: 'Rooms.book', key: 'room:4', callers: 2_000 });
    await says('callers wait for room:4.');
    await open.page
      .getByText(/^[\d,]+ callers wait for room:4\. At this pace, its queue will be empty in \d+ s\.$/)
      .waitFor();
  }, 120_000);

  it('names a replica with another prefix', async () => {
    const other = await Replica.start(server.url, 'other');
    replicas.push(other);
    other.does({ type: 'nest', site: 'Jobs.work', keys: ['job:1'] });
    await says('keeps its locks elsewhere (prefix other)', other.name);
  }, 120_000);

  it('names a slow Redis server', async () => {
    const proxy = await startRedisProxy(server);
    await open.close();
    await Promise.all(replicas.map((replica) => replica.stop()));
    // Otherwise their last reports would show three dead processes.
    await server.admin.flushall();
    await start(`redis://127.0.0.1:${proxy.port}`);
    proxy.toServer.delay(700);
    await says('Redis answers in');
    proxy.close();
  }, 120_000);

  it('raises no alarm for a leader and 20,000 keys', async () => {
    for (const replica of replicas) replica.does({ type: 'lead', key: 'mail' });
    const keys = Array.from({ length: 20_000 }, (_, number) => `seat:${number}`);
    replicas[1]!.does({ type: 'leak', site: 'Seats.keep', keys });
    await open.page.getByText('mail', { exact: true }).waitFor();
    await open.page.getByText('(leader)').first().waitFor();
    const endsAt = performance.now() + 60_000;
    while (performance.now() < endsAt) {
      expect(await open.page.locator('.finding').allTextContents()).toEqual([]);
      await sleep(500);
    }
  }, 240_000);
});
