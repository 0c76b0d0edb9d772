import { afterEach, describe, expect, it } from '@jest/globals';
import { ZooKeeperBackend } from '../../../lib/entries/zookeeper.js';
import { type SessionClock, systemDependencies } from '../../../lib/backends/zookeeper/session-dependencies.js';
import { type LockBackend } from '../../../lib/core/contract/lock-backend.interface.js';
import { TestZooKeeper } from '../../support/backends/test-zookeeper.js';
import { type TcpProxy } from '../../support/proxies/tcp-proxy.js';
import { OPERATION, readOperation, startZooKeeperProxy } from '../../support/proxies/zookeeper-proxy.js';
import { until } from '../../support/time/until.js';

/** Long, so that there are few heartbeats. */
const SESSION_MS = 600_000;
const SLOWDOWN = 100;
/**
 * This clock runs slowly, so that a test is over before the backend checks for unused queues or replaces an idle
 * connection. Both would send requests that the test counts.
 */
const clock: SessionClock = {
  ...systemDependencies.clock,
  now: () => systemDependencies.clock.now() / SLOWDOWN,
  uptime: () => systemDependencies.clock.uptime() / SLOWDOWN,
  setTimeout: (ring, delayMs) => systemDependencies.clock.setTimeout(ring, SLOWDOWN * delayMs),
};

/** A client whose requests are counted. */
interface Counted {
  readonly backend: LockBackend;
  readonly proxy: TcpProxy;
  /** Names of the requests since this list was last emptied, without heartbeats. */
  readonly requests: string[];
  events: number;
}

describe('the ZooKeeper backend', () => {
  const clients: Counted[] = [];
  const zooKeeper = new TestZooKeeper({
    config: { maxSessionTimeout: SESSION_MS },
    // The server must not delete an empty queue that a test has prepared.
    properties: { 'znode.container.checkIntervalMs': 3_600_000 },
  });
  afterEach(async () => {
    for (const { backend, proxy } of clients.splice(0)) await backend.close!().finally(() => proxy.close());
  });

  it('acquires a free key in one round trip, and releases it in another', async () => {
    const client = await connect();
    const { proxy, requests } = client;
    await createQueue(client, 'a');
    proxy.toClient.delay(Infinity);
    const claim = client.backend.claim({ key: 'a', id: 'x', maxHolders: 1, leaseMs: 1_000 });
    const attempt = claim.attempt({ enqueue: true });
    await until('all requests are sent before the first answer', () => requests.length === 3);
    expect(requests).toEqual(['getData', 'create', 'getChildren2']);
    proxy.toClient.forward();
    expect(await attempt).toMatchObject({ held: true });
    expect(await claim.withdraw()).toBe(true);
    expect(requests).toEqual(['getData', 'create', 'getChildren2', 'delete']);
  });

  it('creates the queue of a new key together with the claim, in one round trip', async () => {
    const client = await connect();
    await createQueue(client, 'a');
    await client.backend.claim({ key: 'new', id: 'x', maxHolders: 1, leaseMs: 1_000 }).attempt({ enqueue: true });
    expect(client.requests).toEqual(['container', 'create', 'getChildren2']);
  });

  it('renews claims together with one request to the leader, and watches each node', async () => {
    const client = await connect();
    const claims = ['a', 'b', 'c'].map((key) => client.backend.claim({ key, id: 'x', maxHolders: 1, leaseMs: 1_000 }));
    for (const claim of claims) await claim.attempt({ enqueue: true });
    client.requests.length = 0;
    expect(await Promise.all(claims.map((claim) => claim.renew(1_000)))).toEqual(['renewed', 'renewed', 'renewed']);
    // The response to a later request shows that the watches are set.
    await client.backend.inspect('nothing');
    const firstRenewals = ['sync', ...Array(3).fill('exists'), ...Array(3).fill('getChildren2')];
    expect(client.requests.slice(0, -2).toSorted()).toEqual(firstRenewals.toSorted());
    client.requests.length = 0;
    expect(await Promise.all(claims.map((claim) => claim.renew(1_000)))).toEqual(['renewed', 'renewed', 'renewed']);
    expect(client.requests).toEqual(['sync']);
  });

  it('sends one renewal for all calls that wait behind a slow renewal of their claim', async () => {
    const { backend, proxy, requests } = await connect();
    const claim = backend.claim({ key: 'slow', id: 'x', maxHolders: 1, leaseMs: 1_000 });
    await claim.attempt({ enqueue: true });
    await claim.renew(1_000);
    await backend.inspect('nothing');
    requests.length = 0;
    proxy.toClient.delay(Infinity);
    const first = claim.renew(1_000);
    await until('the first renewal is sent', () => requests.length === 1);
    const later = [claim.renew(1_000), claim.renew(1_000), claim.renew(1_000)];
    proxy.toClient.forward();
    expect(await Promise.all([first, ...later])).toEqual(Array(4).fill('renewed'));
    expect(requests).toEqual(['sync', 'sync']);
  });

  it('notifies one of many waiters at a hand-off, with one read', async () => {
    const waiters = 8;
    const holder = await connect();
    const others: Counted[] = [];
    for (let n = 0; n < waiters; n += 1) others.push(await connect());
    const first = holder.backend.claim({ key: 'queue', id: 'first', maxHolders: 1, leaseMs: 1_000 });
    expect(await first.attempt({ enqueue: true })).toMatchObject({ held: true });
    const notifications = others.map(() => 0);
    const claims = [];
    for (const [n, { backend }] of others.entries()) {
      const claim = backend.claim({ key: 'queue', id: `waiter-${n}`, maxHolders: 1, leaseMs: 1_000 });
      claim.watch!(() => void (notifications[n]! += 1));
      expect(await claim.attempt({ enqueue: true })).toMatchObject({ held: false, ahead: n + 1 });
      claims.push(claim);
    }
    // Each has read the queue once, and watches its own node and one ahead of it.
    const reads = ({ requests }: Counted): number => requests.filter((name) => name === 'getChildren2').length;
    await until('all waiters watch', () => others.every((each) => reads(each) >= 3));
    // The proxy counts a request before the server executes it. The answer to a later one shows that the watch is set.
    for (const { backend } of others) await backend.inspect('nothing');
    const readsAtHandOff: number[] = [];
    let holding = first;
    for (const [n, claim] of claims.entries()) {
      for (const each of others) {
        each.requests.length = 0;
        each.events = 0;
      }
      expect(await holding.withdraw()).toBe(true);
      await until('the next waiter is notified', () => notifications[n]! > 0);
      expect(await claim.attempt({ enqueue: true })).toMatchObject({ held: true });
      // The last holder is told that its own node is gone, which it watched while it waited.
      expect(others.map(({ events }) => events)).toEqual(
        others.map((_, each) => (each === n || each === n - 1 ? 1 : 0)),
      );
      readsAtHandOff.push(others.flatMap(({ requests }) => requests).filter((name) => name !== 'delete').length);
      holding = claim;
    }
    expect(Math.max(...readsAtHandOff)).toBe(1);
    expect(notifications).toEqual(others.map(() => 1));
  });

  /** Creates the queue of a key with a claim that is withdrawn again, and does not count these requests. */
  async function createQueue({ backend, requests }: Counted, key: string): Promise<void> {
    const claim = backend.claim({ key, id: 'before', maxHolders: 1, leaseMs: 1_000 });
    await claim.attempt({ enqueue: true });
    await claim.withdraw();
    await until('the request that deletes the claim is counted', async () => requests.includes('delete'));
    requests.length = 0;
  }

  async function connect(): Promise<Counted> {
    const proxy = await startZooKeeperProxy(zooKeeper.server);
    const backend = new ZooKeeperBackend(
      { connect: `127.0.0.1:${proxy.port}`, sessionTimeoutMs: SESSION_MS },
      { clock },
    );
    const counted: Counted = { backend, proxy, requests: [], events: 0 };
    const names = new Map(Object.entries(OPERATION).map(([name, operation]) => [operation, name]));
    proxy.dropRepliesThenReset((request) => {
      const operation = readOperation(request);
      const name = operation === undefined ? 'connect' : (names.get(operation) ?? String(operation));
      if (name !== 'ping' && name !== 'connect') counted.requests.push(name);
      return false;
    });
    proxy.toClient.drop((message) => {
      if (message.readInt32BE(4) === -1) counted.events += 1;
      return false;
    });
    clients.push(counted);
    await until('the client has a connection', async () => (await backend.inspect('nothing')).length === 0);
    counted.requests.length = 0;
    return counted;
  }
});
