import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { connect, createServer, type AddressInfo, type Socket } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { isMainThread, parentPort, Worker, workerData } from 'node:worker_threads';
import { isLockError, LockManager } from '../../lib/index.js';
import { CLOSE_INHERITED } from '../support/close-inherited.js';
import { ZooKeeperProxies } from '../support/zookeeper-proxies.js';
import { openDriver } from '../../lib/zookeeper/native-driver.js';
import { ZooKeeperBackend } from '../../lib/zookeeper/index.js';

/** Situations that have once ended the process or its session. Each resolves to what it has observed. */
const scenarios: Readonly<Record<string, (server: string) => Promise<unknown>>> = {
  async 'a second thread'(server) {
    const manager = open(server);
    const lock = await manager.acquire('a');
    const inThread = await new Promise((resolve, reject) => {
      const typescript = new URL('../support/typescript.mjs', import.meta.url).href;
      const code = `require('node:module').register('${typescript}'); import('${import.meta.url}')`;
      const worker = new Worker(code, { eval: true, execArgv: [], workerData: server });
      worker.once('message', resolve).once('error', reject);
    });
    const { held } = lock;
    await manager.close();
    return { inThread, held };
  },

  async 'closing while watches are delivered'(server) {
    const holder = open(server);
    const keys = ['a', 'b', 'c', 'd'];
    const locks = await holder.acquire(keys);
    const backend = new ZooKeeperBackend({ connect: server, sessionTimeoutMs: 3_000 });
    const notified: Promise<void>[] = [];
    for (const key of keys) {
      const claim = backend.claim({ key, id: `of ${key}`, maxHolders: 1, leaseMs: 1_000 });
      notified.push(new Promise((resolve) => claim.watch!(() => resolve(backend.close()))));
      await claim.attempt({ enqueue: true });
    }
    await locks.release();
    await Promise.race(notified);
    await backend.close();
    await holder.close();
    return 'closed';
  },

  async 'closing when the connection is lost, while several claims wait'(server) {
    const holder = open(server);
    const keys = ['e', 'f', 'g'];
    await holder.acquire(keys);
    const through = await startProxy(server, Infinity, 0);
    const backend = new ZooKeeperBackend({ connect: through.address, sessionTimeoutMs: 3_000 });
    for (const key of keys) {
      const claim = backend.claim({ key, id: `of ${key}`, maxHolders: 1, leaseMs: 1_000 });
      claim.watch!(() => void backend.close());
      await claim.attempt({ enqueue: true });
    }
    through.cut();
    await sleep(500);
    through.stop();
    await backend.close();
    await holder.close();
    return 'closed';
  },

  async 'a session that is opened when a call fails with its connection'(server) {
    // The driver has closed its socket, but the event loop still watches its descriptor. The next socket gets that one.
    const lost: Promise<unknown>[] = [];
    const others: ZooKeeperBackend[] = [];
    for (let n = 0; n < 5; n += 1) {
      const through = await startProxy(server, Infinity, 0);
      const backend = new ZooKeeperBackend({ connect: through.address, sessionTimeoutMs: 3_000 });
      await backend.inspect('before');
      through.hang();
      const claim = backend.claim({ key: 'lost', id: `of ${n}`, maxHolders: 1, leaseMs: 1_000 });
      const attempt = Promise.resolve(claim.attempt({ enqueue: true })).catch(async () => {
        const other = new ZooKeeperBackend({ connect: server, sessionTimeoutMs: 3_000 });
        others.push(other, backend);
        return other.inspect('lost');
      });
      await sleep(50);
      through.stop();
      lost.push(attempt);
    }
    const queues = await Promise.all(lost);
    await Promise.all(others.map((each) => each.close()));
    return queues.length;
  },

  async 'requests right after the connection was reset'(server) {
    // The driver closes its socket while it sends, but the event loop still watches the file descriptor. It connects
    // again after a third of the session timeout, and a lease is half of it.
    const through = await startProxy(server, Infinity, 0);
    const backend = new ZooKeeperBackend({ connect: through.address, sessionTimeoutMs: 10_000 });
    const manager = new LockManager({ backend, waitMs: 60_000, drainMs: 300 });
    const lock = await manager.acquire('reset');
    const watching = open(server);
    const awaited = await watching.acquire('awaited');
    const waiting = manager.acquire('awaited');
    await sleep(200);
    const tokens: bigint[] = [];
    for (let n = 0; n < 3; n += 1) {
      await backend.inspect('reset');
      through.reset();
      const { fencingToken } = await manager.acquire(`reset ${n}`);
      tokens.push(fencingToken);
    }
    await awaited.release();
    const waited = await waiting;
    const [queue] = await backend.inspect('reset');
    const seen = [lock.held, waited.held, queue?.sequence === lock.fencingToken >> 10n, await lock.release()];
    await manager.close();
    await watching.close();
    through.stop();
    return seen;
  },

  async 'lost connections while child processes run that have closed inherited files'(server) {
    // If the children kept the inherited files, the session would not come back, and the process would spin.
    const through = await startProxy(server, Infinity, 0);
    const backend = new ZooKeeperBackend({ connect: through.address, sessionTimeoutMs: 3_000 });
    const manager = new LockManager({ backend, waitMs: 10_000, drainMs: 300 });
    await manager.run('child', () => undefined);
    const children = [];
    for (let n = 0; n < 3; n += 1) {
      children.push(spawn('bash', ['-c', `${CLOSE_INHERITED} exec sleep 60`], { stdio: 'ignore' }));
      await sleep(200);
      through.cut();
      await manager.run(`child ${n}`, () => undefined);
    }
    const before = process.cpuUsage();
    await sleep(1_000);
    const { user, system } = process.cpuUsage(before);
    await manager.close();
    for (const child of children) child.kill('SIGKILL');
    through.stop();
    return user + system < 500_000 ? 'idle' : 'spins';
  },

  async 'other sockets while a server does not answer'(server) {
    // A timer of the driver closes its socket, and only the next timer ends the watch on its file descriptor. By then
    // another socket has that descriptor.
    const proxies = new ZooKeeperProxies();
    const proxy = await proxies.open(Number(server.split(':')[1]));
    const echo = await echoProcess();
    const others: Socket[] = [];
    const backend = new ZooKeeperBackend(
      { connect: `127.0.0.1:${proxy}`, sessionTimeoutMs: 4_000 },
      {
        openDriver: async () => {
          const driver = await openDriver();
          driver.on('connecting', () => {
            setTimeout(() => {
              for (let n = 0; n < 3; n += 1) others.push(connect(echo.port, '127.0.0.1'));
            }, 5);
          });
          return driver;
        },
      },
    );
    await backend.inspect('before');
    await proxies.turn(proxy, 'blackHole');
    for (let tries = 0; others.length === 0 && tries < 500; tries += 1) await sleep(20);
    for (let times = 0; times < 40; times += 1) {
      for (const other of others) other.write('x');
      await sleep(100);
    }
    const answered = others.map(({ bytesRead }) => bytesRead >= 35);
    others.forEach((other) => other.destroy());
    echo.stop();
    await backend.close();
    await proxies.stop();
    return answered.slice(0, 3);
  },

  async 'other sockets after the event loop was blocked'(server) {
    // After that the driver considers its connection dead, and closes it by a timer, as above.
    const echo = await echoProcess();
    const others: Socket[] = [];
    const backend = new ZooKeeperBackend({ connect: server, sessionTimeoutMs: 3_000 });
    for (let times = 0; times < 3; times += 1) {
      await backend.inspect('before');
      for (const until = performance.now() + 2_400; performance.now() < until;);
      await sleep(5);
      for (let n = 0; n < 3; n += 1) others.push(connect(echo.port, '127.0.0.1'));
      await sleep(1_500);
    }
    for (let times = 0; times < 10; times += 1) {
      for (const other of others) other.write('x');
      await sleep(100);
    }
    const answered = others.map(({ bytesRead }) => bytesRead >= 8);
    others.forEach((other) => other.destroy());
    echo.stop();
    await backend.close();
    return answered;
  },

  async 'an address that cannot be reached, beside a server that answers'(server) {
    const managers = Array.from({ length: 8 }, () => open(`255.255.255.255:2181,${server}`));
    const codes = await Promise.all(managers.map((manager, n) => codeOf(manager.acquire(`beside ${n}`))));
    await Promise.all(managers.map((manager) => manager.close()));
    return codes.filter((code) => code === 'acquired').length;
  },

  async 'a server that closes one connection after the other, as during an election'(server) {
    const through = await startProxy(server, Infinity, 0);
    // Enough for a warning of Node if the listeners of each connection stay.
    through.refuse(15);
    const manager = open(through.address);
    const code = await codeOf(manager.acquire('j'));
    await manager.close();
    through.stop();
    return code;
  },

  async 'requests after closing, and closing again'(server) {
    const backend = new ZooKeeperBackend({ connect: server, sessionTimeoutMs: 3_000 });
    const claim = backend.claim({ key: 'h', id: 'x', maxHolders: 1, leaseMs: 1_000 });
    await claim.attempt({ enqueue: true });
    const pending = Promise.allSettled([claim.renew(1_000), backend.inspect('h')]);
    await Promise.all([backend.close(), backend.close()]);
    const calls = [claim.attempt({ enqueue: true }), claim.renew(1_000), claim.withdraw(), backend.inspect('h')];
    const later = await Promise.allSettled<unknown>(calls);
    return [(await pending).length, ...later.map((call) => (call.status === 'fulfilled' ? call.value : call.status))];
  },

  async 'a long answer in small pieces'(server) {
    const through = await startProxy(server, 500, 1);
    const [crowd, manager] = [new ZooKeeperBackend({ connect: server }), open(through.address, 20_000)];
    const lock = await manager.acquire('long');
    const join = (n: number) =>
      crowd.claim({ key: 'long', id: `claim-${n}`, maxHolders: 1, leaseMs: 1_000 }).attempt({ enqueue: true });
    await Promise.all(Array.from({ length: 300 }, (_, n) => join(n)));
    const { holders, waiters } = await manager.inspect('long');
    const seen = [holders.length, waiters.length, lock.held];
    await lock.release();
    await manager.close();
    await crowd.close();
    through.stop();
    return seen;
  },

  async 'a host name without an address, and a port without a server'() {
    const managers = ['nowhere.invalid:2181', '127.0.0.1:1'].map((server) => open(server));
    const codes = await Promise.all(managers.map((manager) => codeOf(manager.acquire('a', { waitMs: 300 }))));
    await Promise.all(managers.map((manager) => manager.close()));
    return codes;
  },

  async 'a server that does not answer when the session is closed'(server) {
    const through = await startProxy(server, Infinity, 0);
    const manager = open(through.address);
    await manager.acquire('i');
    through.hang();
    await manager.close();
    through.stop();
    return 'closed';
  },
};

if (isMainThread) {
  const [, , name, server] = process.argv;
  const result = await scenarios[name!]!(server!);
  process.send!({ result });
  process.disconnect();
} else {
  const manager = open(workerData as string);
  const code = await codeOf(manager.acquire('b'));
  // oxlint-disable-next-line unicorn/require-post-message-target-origin -- a port, not a window
  parentPort!.postMessage(code);
  await manager.close();
}

function open(server: string, sessionTimeoutMs = 3_000): LockManager {
  return new LockManager({
    backend: new ZooKeeperBackend({ connect: server, sessionTimeoutMs }),
    waitMs: 10_000,
    drainMs: 300,
  });
}

async function codeOf(acquiring: Promise<unknown>): Promise<string> {
  return acquiring.then(
    () => 'acquired',
    (error: unknown) => (isLockError(error) ? error.code : String(error)),
  );
}

async function echoProcess(): Promise<{ port: number; stop: () => void }> {
  const code = `require('net').createServer((socket) => socket.pipe(socket))
    .listen(0, '127.0.0.1', function () { process.send(this.address().port); })`;
  const child = spawn(process.execPath, ['-e', code], { stdio: ['ignore', 'ignore', 'ignore', 'ipc'] });
  const [port] = (await once(child, 'message')) as [number];
  return { port, stop: () => void child.kill('SIGKILL') };
}

/** Starts a proxy that delivers answers in pieces of `size` bytes, with a pause of `pauseMs` after each. */
async function startProxy(server: string, size: number, pauseMs: number) {
  let hangs = false;
  let refused = 0;
  const open = new Set<Socket>();
  const listener = createServer((client) => {
    if (refused > 0) {
      refused -= 1;
      client.on('error', () => undefined).once('data', () => client.destroy());
      return;
    }
    const [host, port] = server.split(':');
    const target = connect(Number(port), host);
    for (const socket of [client, target]) {
      open.add(socket);
      socket.setNoDelay(true);
      socket.on('error', () => undefined);
      socket.on('close', () => [client, target].forEach((each) => each.destroy()));
    }
    client.on('data', (bytes) => void (hangs || target.write(bytes)));
    let turn = Promise.resolve();
    target.on('data', (bytes: Buffer) => {
      turn = turn.then(async () => {
        for (let start = 0; start < bytes.length; start += size) {
          client.write(bytes.subarray(start, start + size));
          if (pauseMs > 0) await sleep(pauseMs);
        }
      });
    });
  });
  await new Promise<void>((resolve) => void listener.listen(0, '127.0.0.1', resolve));
  const cut = (): void => open.forEach((socket) => socket.destroy());
  return {
    address: `127.0.0.1:${(listener.address() as AddressInfo).port}`,
    cut,
    reset: () => open.forEach((socket) => socket.resetAndDestroy()),
    hang: () => void (hangs = true),
    refuse: (connections: number) => void (refused = connections),
    stop: () => {
      listener.close();
      cut();
    },
  };
}
