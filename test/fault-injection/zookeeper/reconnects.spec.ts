import { afterAll, describe, expect, it } from '@jest/globals';
import { CLOSED_PORT } from '../../support/backends/test-redis.js';
import { TestZooKeeper } from '../../support/backends/test-zookeeper.js';
import { TcpProxy } from '../../support/proxies/tcp-proxy.js';
import { until } from '../../support/time/until.js';

/** A driver that pauses for a third of this session does not come back within a test. */
const sessionTimeoutMs = 600_000;

describe('a session', () => {
  const zooKeeper = new TestZooKeeper();
  const proxies: TcpProxy[] = [];
  afterAll(() => proxies.forEach((proxy) => proxy.close()));

  async function startProxy(): Promise<TcpProxy> {
    const proxy = await TcpProxy.start(zooKeeper.server.port);
    proxies.push(proxy);
    return proxy;
  }

  const toConnect = (servers: readonly TcpProxy[]): string => servers.map(({ port }) => `127.0.0.1:${port}`).join();

  it.concurrent('reconnects without a pause each time that it loses its connection', async () => {
    const proxy = await startProxy();
    const locks = zooKeeper.manager({ connect: toConnect([proxy]), sessionTimeoutMs });
    const lock = await locks.acquire('often');
    for (let count = 0; count < 20; count += 1) {
      proxy.resetConnections();
      await until('the server answers again', () => locks.inspect('often'));
    }
    expect(await lock.release()).toBe(true);
  });

  it.concurrent('reconnects without a pause after a long election', async () => {
    const proxy = await startProxy();
    const locks = zooKeeper.manager({ connect: toConnect([proxy]), sessionTimeoutMs });
    const lock = await locks.acquire('election');
    // The attempts take at least 6 s.
    proxy.dropRepliesThenReset(() => true, 120);
    proxy.resetConnections();
    await until('the server answers again', () => locks.inspect('election'));
    expect(await lock.release()).toBe(true);
  });

  it.concurrent('gets past a server that accepts the connection and stays silent', async () => {
    const servers = await Promise.all([startProxy(), startProxy()]);
    const locks = zooKeeper.manager({ connect: toConnect(servers), sessionTimeoutMs });
    const lock = await locks.acquire('silent');
    const [idle, current] = servers.toSorted((a, b) => a.connections - b.connections);
    idle!.toServer.blackHole();
    current!.resetConnections();
    await until('the server answers again', () => locks.inspect('silent'));
    expect(await lock.release()).toBe(true);
  });

  it.concurrent('is resumed if one server closes each connection, and the others are slow', async () => {
    const servers = await Promise.all([startProxy(), startProxy(), startProxy()]);
    const locks = zooKeeper.manager({ connect: toConnect(servers), sessionTimeoutMs });
    const lock = await locks.acquire('slow');
    const [closing, ...slow] = servers;
    closing.target = CLOSED_PORT;
    for (const server of slow) server.toClient.delay(1_400);
    for (const server of servers) server.resetConnections();
    await until('the server answers again', () => locks.inspect('other'));
    for (const server of servers) server.toClient.forward();
    expect(await lock.release()).toBe(true);
  });

  it.concurrent('that is lost names sessionTimeoutMs as the remedy, and not leaseMs', async () => {
    const proxy = await startProxy();
    const lock = await zooKeeper.manager({ connect: toConnect([proxy]) }).acquire('lost');
    proxy.toServer.blackHole();
    await until('the lock is lost', () => lock.signal.aborted);
    expect(String(lock.signal.reason)).toContain('increase sessionTimeoutMs');
    expect(String(lock.signal.reason)).not.toContain('leaseMs');
  });
});
