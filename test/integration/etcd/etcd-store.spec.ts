import { readFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { type AddressInfo } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import type { EtcdBackendOptions } from '../../../lib/backends/etcd/index.js';
import { EtcdStore } from '../../../lib/backends/etcd/etcd.store.js';
import { type BackendClaim, CasBackend } from '../../../lib/backends/index.js';
import { isLockError, LockConfigError } from '../../../lib/core/index.js';
import { EtcdGateway } from '../../../lib/backends/etcd/etcd-gateway.js';
import { EtcdLeases } from '../../../lib/backends/etcd/etcd-leases.js';
import { VirtualClock } from '../../support/virtual-clock.js';
import { createCertificates } from '../../support/certificates.js';
import { type EtcdServer, startEtcd } from '../../support/etcd-server.js';
import { until } from '../../support/until.js';
import type { TcpProxy } from '../../support/tcp-proxy.js';
import { waitForStableCallCount, testChanges, testValues } from '../../support/suites/store-contract.js';
import {
  A,
  afterTest,
  B,
  expectAdvice,
  listKeys,
  closeAfterTest,
  startProxy,
  captureError,
  stallConnections,
  watchKey,
} from '../../support/store-setup.js';

let server: EtcdServer;
let prefixes = 0;

beforeAll(async () => {
  server = await startEtcd();
});
afterAll(() => server.stop());

function open(options: Partial<EtcdBackendOptions> = {}): EtcdStore {
  return closeAfterTest(new EtcdStore({ url: server.url, commandTimeoutMs: 30_000, ...options }));
}

function newPrefix(): string {
  return `test ${(prefixes += 1)}/`;
}

describe('a value in etcd', () => {
  it('may have no prefix', async () => {
    const store = open({ prefix: '' });
    await store.write('without/a', A, null);
    expect(await listKeys(store, '')).toContain('without/a');
  });

  testValues(() => {
    const prefix = `é/${newPrefix()}`;
    return [open({ prefix }), open({ prefix })];
  });

  it('is deleted by etcd after the process of its claims has crashed, and not while it lives', async () => {
    const prefix = newPrefix();
    const claim = (key: string, id: string): BackendClaim =>
      new CasBackend({ store: open({ prefix }) }).claim({ key, id, maxHolders: 1, leaseMs: 2_000 });
    const [living, crashed, waiter] = [claim('living', 'a'), claim('crashed', 'b'), claim('crashed', 'c')];
    await living.attempt({ enqueue: true });
    const diedAt = performance.now();
    await crashed.attempt({ enqueue: true });
    // When it leaves, the others are notified, so there is a mark, too.
    await waiter.attempt({ enqueue: true });
    await waiter.withdraw();
    // The character after a slash is a 0.
    const [key, range_end] = [prefix, prefix.replace('/', '0')].map((text) => Buffer.from(text).toString('base64'));
    let isDeleted = false;
    const keepRenewing = async (): Promise<void> => {
      for (let renewals = 0; renewals < 600; renewals += 1) {
        expect(await living.renew(2_000)).toBe('renewed');
        if (isDeleted) return;
        await sleep(250);
      }
    };
    const deletion = until('etcd has deleted the queue and its mark', async () => {
      const { count } = await server.request<{ count?: string }>('/v3/kv/range', { key, range_end, count_only: true });
      return (isDeleted = count === '1');
    });
    await Promise.all([deletion, keepRenewing()]);
    expect(performance.now() - diedAt).toBeGreaterThan(2_000);
  });

  it('is written with another lease when the present one would end too soon, also after the machine slept', async () => {
    const gateway = new EtcdGateway({
      endpoints: [new URL(server.url)],
      user: undefined,
      tls: undefined,
      timeoutMs: 30_000,
    });
    closeAfterTest(gateway);
    const clock = new VirtualClock();
    const leases = new EtcdLeases(gateway, clock);
    const ids = [await leases.getLeaseId(10_000), await leases.getLeaseId(10_000)];
    await clock.advance(8_000);
    ids.push(await leases.getLeaseId(10_000));
    clock.suspend(8_000);
    ids.push(await leases.getLeaseId(10_000));
    expect(ids[1]).toBe(ids[0]);
    expect(new Set(ids).size).toBe(3);
  });

  it('is written with another lease if etcd has lost the lease of the earlier writes', async () => {
    const store = open();
    const first = await store.write('leased', A, null, true, 60_000);
    const { leases } = await server.request<{ leases: { ID: string }[] }>('/v3/lease/leases', {});
    for (const { ID } of leases) await server.request('/v3/lease/revoke', { ID });
    expect(first.ok).toBe(true);
    expect((await captureError(store.write('leased', B, null, true, 60_000))).name).toBe('NotSentError');
    expect(await store.write('leased', B, null, true, 60_000)).toMatchObject({ ok: true });
  });
});

describe('invalid options of EtcdStore', () => {
  it.each([
    ['no url', {}],
    ['an empty list of urls', { url: [] }],
    ['a url without http', { url: 'localhost:2379' }],
    ['a url with a password and without http', { url: 'root:swordfish@localhost:2379' }],
    ['a timeout of 0', { url: 'http://localhost', commandTimeoutMs: 0 }],
  ])('cause a LockConfigError: %s', (_name, options) => {
    const made = (): unknown => new EtcdStore(options as unknown as EtcdBackendOptions);
    expect(made).toThrow(LockConfigError);
    expect(made).not.toThrow(/swordfish/);
  });
});

describe('a connection to etcd', () => {
  it('is reused', async () => {
    const proxy = await startProxy(server.port);
    const store = open({ url: `http://127.0.0.1:${proxy.port}` });
    for (let round = 0; round < 20; round += 1) await store.read('key');
    expect(proxy.accepted).toBe(1);
  });

  it('costs one call if it dies in silence, together with all others', async () => {
    const proxy = await startProxy(server.port);
    const store = open({ url: `http://127.0.0.1:${proxy.port}`, commandTimeoutMs: 1_000 });
    await until('the store has connected', () => Promise.all(Array.from({ length: 5 }, () => store.read('key'))));
    stallConnections(proxy);
    const error = await captureError(store.read('key'));
    expect(error.message).toBe('etcd did not answer within 1000 ms');
    expect(isLockError(error)).toBe(false);
    expect(await store.read('never written')).toBeNull();
  });

  it('goes to another member at the next call if it is cut, and at once if a member refuses it', async () => {
    const members = [await startProxy(server.port), await startProxy(server.port)];
    const store = open({ url: members.map(({ port }) => `http://127.0.0.1:${port}`) });
    await store.read('key');
    // The store begins with any of the members.
    const [first, second] = members.toSorted((a, b) => b.accepted - a.accepted) as [TcpProxy, TcpProxy];
    expect([first.accepted, second.accepted]).toEqual([1, 0]);

    first.dropRepliesThenReset(() => true);
    expect((await captureError(store.read('key'))).message).toMatch(/ECONNRESET|socket hang up/);
    expect(second.accepted).toBe(0);
    await store.read('key');
    expect(second.accepted).toBe(1);

    first.refuse();
    second.dropRepliesThenReset(() => true);
    await captureError(store.read('key'));
    // This call is for the first member again.
    await store.read('key');
    expect([first.accepted, second.accepted]).toEqual([1, 2]);
  });

  it('fails with an error that is worth a retry if no server listens', async () => {
    const error = await captureError(open({ url: 'http://127.0.0.1:1' }).read('key'));
    expect(isLockError(error)).toBe(false);
    expect(error.message).toContain('ECONNREFUSED');
  });

  it('fails with LockConfigError if the server is not etcd', async () => {
    const other = createServer((_, response) => response.writeHead(404).end('404 page not found')).listen(0);
    afterTest(() => other.close());
    const { port } = other.address() as AddressInfo;
    await expectAdvice(open({ url: `http://127.0.0.1:${port}` }).read('key'), 'no JSON gateway at this URL');
  });

  it('is not used after the store is closed', async () => {
    const store = open();
    const reading = captureError(store.read('key'));
    store.watch('key', () => undefined);
    await store.close();
    await reading;
    expect((await captureError(store.read('key'))).message).toBe('the backend is closed');
  });
});

describe('changes in etcd', () => {
  testChanges(async () => {
    const [proxy, prefix] = [await startProxy(server.port), newPrefix()];
    const cut = (): void => {
      expect(proxy.connections).toBe(1);
      proxy.resetConnections();
    };
    return { store: open({ prefix, url: `http://127.0.0.1:${proxy.port}` }), writer: open({ prefix }), cut };
  });

  it('are noticed even if their event is lost, and later ones are reported again', async () => {
    const proxy = await startProxy(server.port);
    const store = open({ prefix: newPrefix(), url: `http://127.0.0.1:${proxy.port}`, commandTimeoutMs: 1_000 });
    const seen = watchKey(store, 'key');
    const before = await waitForStableCallCount(seen);
    proxy.toClient.drop((message) => message.includes('"events"'));
    const written = await store.write('key', A, null);
    expect(written.ok).toBe(true);
    await until('the watcher is called without the event', () => seen.calls > before);
    expect(proxy.toClient.droppedCount).toBe(1);
    proxy.toClient.forward();
    const calls = await waitForStableCallCount(seen);
    await store.write('key', null, written.ok ? written.version : null);
    await until('the watcher is called', () => seen.calls > calls);
  });
});

describe('etcd behind TLS', () => {
  const files = createCertificates();
  const [ca, cert, key] = [files.ca, files.cert, files.key].map((path) => readFileSync(path));
  let secured: EtcdServer;
  beforeAll(async () => {
    secured = await startEtcd(files);
  });
  afterAll(async () => {
    await secured.stop();
    files.remove();
  });

  it('accepts a client that trusts its authority and has a certificate', async () => {
    const store = open({ url: secured.url, tls: { ca, cert, key } as EtcdBackendOptions['tls'] & object });
    const called = new Promise<void>((resolve) => store.watch('key', resolve));
    expect(await store.write('key', A, null)).toMatchObject({ ok: true });
    await called;
    expect(await store.read('key')).toMatchObject({ value: A });
  });

  it.each([
    ['an unknown authority', {}],
    ['no client certificate', { ca }],
  ])('causes a LockConfigError: %s', async (_name, tls) => {
    await expectAdvice(open({ url: secured.url, tls: tls as EtcdBackendOptions['tls'] & object }).read('key'), 'TLS');
  });
});

describe('etcd with users', () => {
  let guarded: EtcdServer;
  const root = { username: 'root', password: 'sword fish: é' };
  beforeAll(async () => {
    guarded = await startEtcd();
    const users = [
      { name: 'root', password: root.password },
      { name: 'locker', password: 'swordfish' },
    ];
    for (const user of users) await guarded.request('/v3/auth/user/add', user);
    for (const name of ['root', 'locks']) await guarded.request('/v3/auth/role/add', { name });
    const range = { key: Buffer.from('lock/').toString('base64'), range_end: Buffer.from('lock0').toString('base64') };
    await guarded.request('/v3/auth/role/grant', { name: 'locks', perm: { permType: 'READWRITE', ...range } });
    await guarded.request('/v3/auth/user/grant', { user: 'root', role: 'root' });
    await guarded.request('/v3/auth/user/grant', { user: 'locker', role: 'locks' });
  });
  afterAll(() => guarded.stop());

  it('accepts a user before and after authentication is enabled, and again when its token is lost', async () => {
    const store = open({ url: guarded.url, username: 'locker', password: 'swordfish' });
    const seen = watchKey(store, 'key');
    const first = await store.write('key', A, null);
    expect(first.ok).toBe(true);
    await guarded.request('/v3/auth/enable', {});
    expect(await store.read('key')).toMatchObject({ value: A });
    await guarded.restart();
    const second = await until('the store can write again', () =>
      store.write('key', B, first.ok ? first.version : null),
    );
    expect(second.ok).toBe(true);
    const before = await waitForStableCallCount(seen);
    await store.write('key', null, second.ok ? second.version : null);
    await until('the watcher is called', () => seen.calls > before);
  });

  it.each([
    ['a wrong password', { username: 'root', password: 'swordfish' }, 'login refused'],
    ['no user', {}, 'Set username and password'],
    [
      'a user without the permission',
      { username: 'locker', password: 'swordfish', prefix: 'other/' },
      'Grant the user',
    ],
  ])('causes a LockConfigError with advice and without secrets: %s', async (_name, options, advice) => {
    await expectAdvice(open({ url: guarded.url, ...options }).write('key', Buffer.from('swordfish'), null), advice);
  });
});
