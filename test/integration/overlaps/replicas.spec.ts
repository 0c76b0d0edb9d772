import { Agent, get } from 'node:http';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { setTimeout as sleep } from 'node:timers/promises';
import { afterEach, expect, it } from '@jest/globals';
import { withBrowser } from '../dashboard/browser.js';
import { Dice } from '../../simulation/kernel/dice.js';
import type { Address } from '../../support/backend-address.js';
import { OwnProcess } from '../../support/own-process.js';
import { startPostgres } from '../../support/postgres-server.js';
import { startRedisProxy } from '../../support/redis-proxy.js';
import { startRedisServer } from '../../support/redis-server.js';
import { until } from '../../support/until.js';
import type { Told } from './shop.process.js';

/** 0.95 is wanted, but the figure swings by more than that on a busy machine. */
const LEAST_THROUGHPUT = Number(process.env['LEAST_THROUGHPUT'] ?? 0.7);

const browser = withBrowser();
const agent = new Agent({ keepAlive: true });
const ends: (() => unknown)[] = [];
afterEach(async () => {
  agent.destroy();
  for (const end of ends.splice(0).toReversed()) await end();
});

async function startReplicas(count: number, address: Address) {
  const replicas = Array.from(
    { length: count },
    () => new OwnProcess(join(import.meta.dirname, 'shop.process.ts'), [JSON.stringify(address)]),
  );
  ends.push(async () => {
    for (const { alive, lines } of replicas) if (!alive) console.log(`A replica has ended:\n${lines.join('\n')}`);
    await Promise.all(replicas.map((replica) => replica.stop()));
  });
  await until('the replicas listen', () => replicas.every(({ lines }) => lines.includes('ready')));
  const told = () => Promise.all(replicas.map((replica) => replica.request('tell') as Promise<Told>));
  return { told, urls: (await told()).map(({ url }) => url) };
}

/** Lets clients send one request after the other. Returns how many were answered. Each answer must end with its id. */
async function load(clients: number, forMs: number, urlOf: () => string): Promise<number> {
  const end = performance.now() + forMs;
  let answers = 0;
  const client = async (): Promise<void> => {
    for (; performance.now() < end; answers += 1) {
      const url = urlOf();
      const answer = await new Promise<string>((resolve, reject) =>
        get(url, { agent }, (response) => resolve(text(response))).on('error', reject),
      );
      if (answer.split(' ').at(-1) !== url.split('/').at(-1)) throw new Error(`${url}: ${answer}`);
    }
  };
  await Promise.all(Array.from({ length: clients }, client));
  return answers;
}

it.each(['redis', 'postgres'] as const)(
  'three replicas on %s report the overlaps that their calls had',
  async (kind) => {
    const server = await (kind === 'redis' ? startRedisServer() : startPostgres());
    ends.push(() => server.stop());
    const { told, urls } = await startReplicas(3, { kind, port: server.port });
    const dice = new Dice(1);
    const count = await load(6, 8_000, () => `${dice.oneOf(...urls)}/${dice.oneOf('pay', 'merge')}/${dice.below(40)}`);
    await until('each call has its event', async () =>
      sleep(500)
        .then(told)
        .then((all) => all.flatMap(({ events }) => events).length === count),
    );
    const all = await told();
    const [calls, events] = [all.flatMap((each) => each.calls), all.flatMap((each) => each.events)];
    const truly = (leastMs: number): number =>
      calls.filter((a) =>
        calls.some(
          (b) => a !== b && a.key === b.key && Math.min(a.until, b.until) - Math.max(a.from, b.from) >= leastMs,
        ),
      ).length;
    const reported = events.filter(({ overlaps }) => overlaps.length > 0).length;
    console.log(`${kind}: ${reported} of ${count} calls overlapped by the events, ${truly(1)} by the log`);
    expect(truly(1)).toBeGreaterThan(10);
    // A call begins a moment before its method, and ends a moment after it. On a busy machine, a report may come too late.
    expect(reported).toBeGreaterThanOrEqual(0.9 * truly(1));
    expect(reported).toBeLessThanOrEqual(truly(-10));

    const paid = events.filter(({ site }) => site === 'Cart.pay');
    const [overlapped, refused] = [
      paid.filter(({ overlaps }) => overlaps.length > 0),
      paid.filter(({ wouldBeRefused }) => wouldBeRefused),
    ];
    const open = await browser.open(`${urls[0]}/locks`);
    ends.push(() => open.close());
    const sentence = new RegExp(
      `^\`Cart.pay\`: ${overlapped.length} of ${paid.length.toLocaleString('en')} calls overlapped, most with \`Cart.\\w+\`. With the lock, .*${refused.length} callers? would have been refused after 30 ms.$`,
    );
    await open.page.getByText(sentence).waitFor();
  },
);

it('a backend that is slow, paused or killed changes no answer', async () => {
  const server = await startRedisServer();
  const proxy = await startRedisProxy(server);
  ends.push(
    () => server.stop(),
    () => proxy.close(),
  );
  const { urls } = await startReplicas(2, { kind: 'redis', port: proxy.port });
  const dice = new Dice(1);
  for (const fault of [() => proxy.toServer.delay(3_000), () => server.pause(), () => server.kill()]) {
    await fault();
    // Under a lock, these clients would have one answer in 40 ms together, and none without the backend.
    expect(await load(10, 3_000, () => `${dice.oneOf(...urls)}/pay/1`)).toBeGreaterThan(100);
  }
});

it('a route with a body of 5 ms is about as fast as without the decorator', async () => {
  const server = await startRedisServer();
  ends.push(() => server.stop());
  const { urls } = await startReplicas(2, { kind: 'redis', port: server.port });
  const dice = new Dice(1);
  // At the same time, so that the noise of the machine hits both. Each has a process, so that only one pays for the replay.
  const loadBoth = (forMs: number) =>
    Promise.all(
      ['observed', 'plain'].map((route, at) => load(4, forMs, () => `${urls[at]}/${route}/${dice.below(1_000)}`)),
    );
  // Until the first calls have been replayed.
  await loadBoth(6_000);
  const [observed = 0, plain = 0] = await loadBoth(16_000);
  console.log(`${observed} answers with the decorator, ${plain} without`);
  expect(observed / plain).toBeGreaterThan(LEAST_THROUGHPUT);
});
