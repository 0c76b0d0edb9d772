import { createHash } from 'node:crypto';
import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { RawZooKeeperClient } from '../../support/backends/raw-zookeeper-client.js';
import { TestZooKeeper } from '../../support/backends/test-zookeeper.js';

const auth = { user: 'locks', password: 'secret' };
const record = { value: 'x', ttlMs: 600_000 };
const refusal = (text: string) => ({ code: 'LOCK_CONFIG', message: expect.stringContaining(text) });

describe('auth on a root that exists', () => {
  const zooKeeper = new TestZooKeeper();
  let operator: RawZooKeeperClient;
  beforeAll(async () => {
    operator = await RawZooKeeperClient.connect(zooKeeper.server.connect);
  });
  afterAll(() => operator.close());

  it.each([
    ['/added', undefined, 'is open to clients without a login'],
    ['/changed', { ...auth, password: 'earlier' }, 'another user or password'],
  ])('is refused, and blocks no key of the earlier replicas: %s', async (root, earlierAuth, text) => {
    const earlier = zooKeeper.manager({ root, auth: earlierAuth });
    const later = zooKeeper.manager({ root, auth });
    const lock = await earlier.acquire('a');

    for (const key of ['b', 'a']) await expect(later.acquire(key)).rejects.toMatchObject(refusal(text));
    await expect(later.backend.records.write('job/a', record, undefined)).rejects.toMatchObject(refusal(text));

    expect(await lock.release()).toBe(true);
    await earlier.run(['a', 'b'], () => undefined);
    expect(await earlier.backend.records.write('job/a', record, undefined)).toMatchObject({ ok: true });
  });

  it('is refused while an address has access, and accepted when others may only read', async () => {
    const root = '/restricted';
    await zooKeeper.manager({ root }).run('a', () => undefined);
    const locks = zooKeeper.manager({ root, auth });
    const owner = {
      perms: 31,
      scheme: 'digest',
      auth: `locks:${createHash('sha1').update('locks:secret').digest('base64')}`,
    };
    await operator.setAcl(root, [owner, { perms: 31, scheme: 'ip', auth: '127.0.0.1' }]);
    await expect(locks.acquire('a')).rejects.toMatchObject(refusal('Stop all replicas'));
    await operator.setAcl(root, [owner, { perms: 1, scheme: 'world', auth: 'anyone' }]);
    expect(await locks.run('a', () => 'ran')).toBe('ran');
  });

  it('restricts an open root that was never used, also if replicas start together', async () => {
    const root = '/unused';
    await operator.create(root);
    await Promise.all([1, 2, 3, 4].map(() => zooKeeper.manager({ root, auth }).run('a', () => undefined)));
    await expect(operator.create(`${root}/b`)).rejects.toThrow('(-102)');
  });
});
