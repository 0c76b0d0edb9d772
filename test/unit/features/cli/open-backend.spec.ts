import { existsSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, describe, expect, it } from '@jest/globals';
import { LockConfigError } from '../../../../lib/errors/lock-config.error.js';
import { openBackend, type OpenBackendOptions } from '../../../../lib/features/cli/open-backend.js';
import { captureError } from '../../../support/backends/store-setup.js';

const folder = mkdtempSync(join(tmpdir(), 'nestjs-locked-cli-'));
afterAll(() => rmSync(folder, { recursive: true }));

describe('openBackend', () => {
  it.each<[OpenBackendOptions, string]>([
    [{ url: ' rediss://:hunter2@127.0.0.1:1/2\n' }, 'redis 127.0.0.1:1/2, prefix nestjs-locked'],
    [{ url: 'redis+unix:///no/redis.sock?password=hunter2', prefix: 'a' }, 'redis /no/redis.sock, prefix a'],
    [{ url: 'postgresql://user:hunter2@[::1]:5432/shop', table: 'a.b' }, 'postgres [::1]:5432/shop, table a.b'],
    [{ url: 'mariadb://user:hunter2@db/shop' }, 'mysql db/shop, table nestjs_locked'],
    [{ url: 'mongodb://user:hunter2@a:1,b:2/shop?replicaSet=rs' }, 'mongodb a:1,b:2/shop, table nestjs_locked'],
    [{ url: 'mongodb://user:hunter2@a/?w=1', database: 'shop' }, 'mongodb a/shop, table nestjs_locked'],
    [{ url: 'mongodb://user:hunter2@a/admin', database: 'shop' }, 'mongodb a/shop, table nestjs_locked'],
    [{ url: 'zookeeper://user:hunter2@a:1,b/shop' }, 'zookeeper a:1,b/shop, prefix /nestjs-locked'],
    [{ url: 'ETCDS://user:hunter2@a:1,b' }, 'etcd a:1,b, prefix nestjs-locked/'],
  ])('opens %j', async (options, description) => {
    const target = await openBackend(options);
    await target.backend.close?.();
    expect(target).toMatchObject({ description });
  });

  it.each<[OpenBackendOptions, RegExp]>([
    [{ url: 'hunter2' }, /must start with one of redis: .* sqlite:$/],
    [{ url: 'hunter2:6379' }, /must start with/],
    [{ url: 'redis://host', table: 'hunter2' }, /--table does not apply to redis\. Use --prefix/],
    [{ url: 'postgres://host', prefix: 'hunter2' }, /--prefix does not apply to postgres\. Use --table/],
    [{ url: 'sqlite:/a', prefix: 'hunter2' }, /--prefix does not apply to sqlite\. Remove it/],
    [{ url: 'postgres://user:12/hunter2@host/db' }, /malformed/],
    [{ url: 'mysql://user:a@hunter2?b=c@host/db' }, /malformed/],
    [{ url: 'redis://user:12#hunter2@host' }, /malformed/],
    [{ url: 'mongodb://user:hunter2' }, /malformed/],
    [{ url: 'mongodb+srv://user:hunter2@a.example.com/?w=majority' }, /no database.*"test".*--database/],
    [{ url: 'postgres://host/shop', database: 'hunter2' }, /--database does not apply to postgres/],
    [{ url: 'redis:user:hunter2@host' }, /malformed/],
    [{ url: 'zookeeper://host?password=hunter2' }, /must look like zookeeper:/],
    [{ url: 'etcd://user:hunter2@host?tls=true' }, /must look like etcd:/],
    [{ url: 'etcd://user:hunter2@host/prefix' }, /must look like etcd:/],
  ])('refuses %j without quoting it', async (options, message) => {
    const error = await captureError(openBackend(options));
    expect(error).toBeInstanceOf(LockConfigError);
    expect(error.message).toMatch(message);
    expect(error.message).not.toContain('hunter2');
  });

  it('opens an SQLite file only if it exists, and an empty one only on request', async () => {
    const file = join(folder, 'my locks.sqlite');
    const url = `sqlite:${encodeURI(file)}`;
    await expect(openBackend({ url })).rejects.toThrow('The SQLite file does not exist');
    expect(existsSync(file)).toBe(false);
    writeFileSync(file, '');
    await expect(openBackend({ url })).rejects.toThrow('The SQLite file is empty');
    const { backend } = await openBackend({ url, actsAsApplication: true });
    await backend.close?.();
    expect(backend.name).toBe('sqlite');
  });
});
