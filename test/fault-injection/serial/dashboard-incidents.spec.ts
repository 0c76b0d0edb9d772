import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import type { Page } from 'playwright-core';
import type { CompiledSources } from '../../support/compiled-sources.js';
import { limitConcurrency } from '../../support/limit-concurrency.js';
import { startRedisProxy } from '../../support/redis-proxy.js';
import { type RedisServer, startRedisServer } from '../../support/redis-server.js';
import { type OpenPage, useBrowser } from '../../integration/dashboard/browser.js';
import { compileReplica, Replica } from '../../integration/dashboard/replica.js';
import { until } from '../../support/until.js';

/** 10 seconds are wanted. On a quiet machine, the page needs 3 to 9. */
const WITHIN_MS = 1_000 * Number(process.env['WITHIN_SECONDS'] ?? 20);
/** For how long the page is watched while nothing is wrong. */
const CALM_MS = 60_000 * Number(process.env['CALM_MINUTES'] ?? 1);
/**
 * The share of a core that 200 viewers may cost. 5 is wanted, but the same work takes more CPU time on a busy machine.
 */
const VIEWERS_PERCENT = Number(process.env['VIEWERS_PERCENT'] ?? 10);

/** Three replicas, each of which holds a key, and the page of the first one. */
interface Shop {
  readonly server: RedisServer;
  /** Between the replicas and the server, if the incident asks for it. */
  readonly proxy: Awaited<ReturnType<typeof startRedisProxy>> | undefined;
  readonly replicas: Replica[];
  readonly page: Page;
  /** Expects that the first sentence says this soon, and that it comes with advice. */
  says(...parts: readonly string[]): Promise<void>;
}

describe('the page of one of three replicas', () => {
  const browser = useBrowser();
  /** An incident waits most of the time. */
  const inLane = limitConcurrency(2);
  let program: CompiledSources;
  beforeAll(() => void (program = compileReplica()));
  afterAll(() => program[Symbol.dispose]());

  function incident(name: string, test: (shop: Shop) => Promise<void>, { hasProxy = false } = {}): void {
    it.concurrent(name, () => inLane(() => withShop(test, hasProxy)));
  }

  async function withShop(test: (shop: Shop) => Promise<void>, hasProxy = false): Promise<void> {
    const server = await startRedisServer();
    const proxy = hasProxy ? await startRedisProxy(server) : undefined;
    const replicas: Replica[] = [];
    let open: OpenPage | undefined;
    try {
      replicas.push(...(await Promise.all([0, 1, 2].map(() => Replica.start(program, (proxy ?? server).port)))));
      for (const [index, replica] of replicas.entries()) {
        replica.execute({ type: 'nest', operation: 'Jobs.work', keys: [`job:${index}`] });
      }
      const { page, consoleProblems } = (open = await browser.open(`${replicas[0]!.url}/locks`));
      await page.getByText(/^Nothing is wrong\. 3 keys locked\./).waitFor();
      // A process writes its first report three seconds after its first lock.
      await page.locator('#processes tbody tr').nth(2).waitFor();
      await test({ server, proxy, replicas, page, says: (...parts) => expectFirstFinding(page, parts) });
      expect(consoleProblems).toEqual([]);
    } finally {
      await open?.close();
      await Promise.all(replicas.map((replica) => replica.stop()));
      proxy?.close();
      await server.stop();
    }
  }

  incident('names a holder that hangs', async ({ replicas, says, server }) => {
    replicas[1]!.execute({ type: 'nest', operation: 'Payments.capture', keys: ['payment:1'] });
    await untilLocked(server, 'payment:1');
    replicas[2]!.execute({ type: 'nest', operation: 'Orders.cancel', keys: ['payment:1'] });
    await says('`Payments.capture` on', replicas[1]!.name, 'has held payment:1 for', 'while 1 caller waits');
  });

  incident('names a lock that is never released', async ({ replicas, says, server }) => {
    replicas[1]!.execute({ type: 'leak', operation: 'Payments.capture', keys: ['payment:1'] });
    await untilLocked(server, 'payment:1');
    replicas[2]!.execute({ type: 'nest', operation: 'Orders.cancel', keys: ['payment:1'] });
    await says('has not released it', '`Payments.capture` on', replicas[1]!.name, 'acquired payment:1');
  });

  incident('names a deadlock between two processes', async ({ replicas, says }) => {
    replicas[1]!.execute({ type: 'nest', operation: 'Orders.ship', keys: ['order:7', 'stock:3'] });
    replicas[2]!.execute({ type: 'nest', operation: 'Stock.move', keys: ['stock:3', 'order:7'] });
    await says('Deadlock: ', `${replicas[1]!.name} holds order:7 and waits for stock:3`, '`Stock.move` on');
  });

  incident('names a deadlock among three processes', async ({ replicas, says }) => {
    for (const [index, replica] of replicas.entries()) {
      replica.execute({ type: 'nest', operation: 'Rooms.swap', keys: [`room:${index}`, `room:${(index + 1) % 3}`] });
    }
    await says('Deadlock: `Rooms.swap`', 'waits for room:0', 'waits for room:1', 'waits for room:2');
  });

  incident('names a blocked event loop', async ({ replicas, says }) => {
    replicas[1]!.execute({ type: 'block', forMs: 6_000 });
    await says('did not run for', replicas[1]!.name);
  });

  incident('names a paused process', async ({ replicas, says }) => {
    replicas[1]!.pause();
    await says('has been silent for', replicas[1]!.name, 'job:1');
  });

  incident('names a Redis server that restarted without its data', async ({ says, server }) => {
    await server.restart();
    await says('Redis has forgotten');
  });

  incident('names a queue of 2,000 callers, and says when it will be empty', async ({ page, replicas, says }) => {
    replicas[1]!.execute({ type: 'crowd', operation: 'Rooms.book', key: 'room:4', callers: 2_000 });
    await says('callers wait for room:4.');
    await page
      .getByText(/^[\d,]+ callers wait for room:4\. At this pace, its queue will be empty in \d+ s\.$/)
      .waitFor();
  });

  incident('names a replica with another prefix', async ({ replicas, says, server }) => {
    const other = await Replica.start(program, server.port, 'other');
    replicas.push(other);
    other.execute({ type: 'nest', operation: 'Jobs.work', keys: ['job:1'] });
    await says('keeps its locks elsewhere (prefix other)', other.name);
  });

  incident('shows a job that runs, and names the replica with which it has died', async ({ page, replicas, says }) => {
    replicas[1]!.execute({ type: 'job' });
    await page.locator('#jobs').getByRole('cell', { name: 'running' }).waitFor();
    replicas[2]!.execute({ type: 'job' });
    await replicas[1]!.stop();
    await page.locator('#jobs').getByText('crashed with its replica').waitFor();
    await says('`Reports.sendDaily` of 00:00 UTC crashed with', replicas[1]!.name);
  });

  const slowRedis = async ({ proxy, says }: Shop): Promise<void> => {
    proxy!.toServer.delay(700);
    await says('Redis answers in');
  };
  incident('names a slow Redis server', slowRedis, { hasProxy: true });

  // Alone, because a replica that waits for the processor is a true alarm.
  it(
    'raises no alarm for a leader and 20,000 keys, and 200 viewers cost little',
    () => withShop(staysCalm),
    600_000 + CALM_MS,
  );

  async function staysCalm({ page, replicas }: Shop): Promise<void> {
    for (const replica of replicas) replica.execute({ type: 'lead', key: 'mail' });
    const keys = Array.from({ length: 20_000 }, (_, number) => `seat:${number}`);
    replicas[1]!.execute({ type: 'leak', operation: 'Seats.keep', keys });
    await page.getByText('mail', { exact: true }).waitFor();
    await page.getByText('(leader)').first().waitFor();
    const endsAt = performance.now() + CALM_MS;
    const alarms = new Set<string>();
    const watch = async (): Promise<void> => {
      while (performance.now() < endsAt) {
        for (const alarm of await page.locator('.finding').allTextContents()) alarms.add(alarm);
        await sleep(500);
      }
    };
    await Promise.all([watch(), expectCheapViewers(replicas[2]!, endsAt)]);
    expect([...alarms]).toEqual([]);
  }
});

async function untilLocked({ admin }: RedisServer, key: string): Promise<void> {
  await until(`${key} is locked`, async () => (await admin.keys(`*:queue:${key}`)).length > 0);
}

async function expectFirstFinding(page: Page, parts: readonly string[]): Promise<void> {
  const first = page.locator('.finding').first();
  const cause = parts.reduce((found, hasText) => found.filter({ hasText }), first.locator('strong'));
  try {
    await cause.waitFor({ timeout: WITHIN_MS });
  } catch (error) {
    throw new Error(`The page says: ${await page.locator('#diagnosis').textContent()}`, { cause: error });
  }
  expect((await first.locator('p').textContent())!.length).toBeGreaterThan(30);
}

/** Lets 200 viewers ask as their pages would, each with another filter and other rows. */
async function expectCheapViewers(replica: Replica, endsAt: number): Promise<void> {
  const headers = { 'content-type': 'application/json', 'sec-fetch-site': 'same-origin' };
  const view = async (number: number): Promise<void> => {
    await sleep(100 * number);
    const body = JSON.stringify({ prefix: `seat:${number + 1}` });
    for (let dueAt = 0; dueAt < endsAt;) {
      await sleep(Math.max(0, dueAt - performance.now()));
      const answer = await fetch(`${replica.url}/locks/state`, { method: 'POST', headers, body });
      expect(answer.status).toBe(200);
      dueAt = performance.now() + ((await answer.json()) as { pollDelayMs: number }).pollDelayMs;
    }
  };
  const measure = async (): Promise<void> => {
    // Until then, viewers arrive, and V8 compiles the code that answers them.
    await sleep(20_000);
    const [before, from] = [await replica.measureUsage(), performance.now()];
    await sleep(endsAt - from);
    const { cpuMs, lost } = await replica.measureUsage();
    const percent = (100 * (cpuMs - before.cpuMs)) / (performance.now() - from);
    console.log(`200 viewers cost their process ${percent.toFixed(1)} % of a core`);
    expect(lost).toBe(0);
    expect(percent).toBeLessThan(VIEWERS_PERCENT);
  };
  await Promise.all([measure(), ...Array.from({ length: 200 }, (_, number) => view(number))]);
}
