import { type ChildProcess, fork } from 'node:child_process';
import { once } from 'node:events';
import {
  chmodSync,
  cpSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  realpathSync,
  rmSync,
  statfsSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, describe, expect, it } from '@jest/globals';
import { isMountPoint } from '../../../lib/backends/sqlite/is-mount-point.js';
import { isOnNetworkFileSystem, SqliteFile } from '../../../lib/backends/sqlite/sqlite-file.js';
import { loadSqlite, type SqliteDatabase } from '../../../lib/backends/sqlite/sqlite.driver.js';
import { SqliteStore } from '../../../lib/backends/sqlite/sqlite.store.js';
import { describeStoreConformance } from '../../../lib/entries/conformance.js';
import { createWrite } from '../../../lib/testing/conformance/store/store-calls.js';
import { describeWithSqlite } from '../../support/backends/sqlite-node.js';
import { A, ageMs, B, closeAfterTest, captureError, getWrittenVersion } from '../../support/backends/store-setup.js';
import { testReservationSweep } from '../../support/suites/reservation-sweep.js';
import { testOptionalFeatures } from '../../support/suites/store-extras.js';
import { until } from '../../support/time/until.js';
import type { CounterOptions } from './sqlite-counter.process.js';

describeWithSqlite(import.meta.filename, 'SqliteBackend', () => {
  const folder = mkdtempSync(join(tmpdir(), 'nestjs-locked-sqlite-'));
  let files = 0;
  afterAll(() => rmSync(folder, { recursive: true }));

  const newFile = (): string => join(folder, `locks-${(files += 1)}.sqlite`);
  const open = (file = newFile()): SqliteStore => closeAfterTest(new SqliteStore({ file }));
  /** Opens the file as another program does. */
  const openDatabase = async (file: string): Promise<SqliteDatabase> => closeAfterTest((await loadSqlite())(file));

  describe('a value', () => {
    describeStoreConformance({
      name: 'SQLite',
      createStores: () => {
        const file = newFile();
        return [open(file), open(file)];
      },
    });
    testOptionalFeatures(() => open());
    testReservationSweep(() => open(newFile()));
  });

  describe('the versions', () => {
    const write = async (store: SqliteStore): Promise<bigint> => {
      const version = await getWrittenVersion(store.write(createWrite('key', A, null, true)));
      await store.write(createWrite('key', null, version, true));
      return version;
    };
    const rises = (versions: readonly bigint[]): void => {
      expect(versions).toEqual([...new Set(versions)].toSorted((a, b) => (a < b ? -1 : 1)));
      expect(versions.at(-1)).toBeLessThan(2n ** 53n / 2n);
    };

    it('rise over deletions, restarts and the loss of the file', async () => {
      const file = newFile();
      const store = open(file);
      const versions = [await write(store), await write(store)];
      await store.close();
      const restarted = open(file);
      versions.push(await write(restarted));
      await restarted.close();
      // A new file starts at the clock, and each opening has skipped 0.13 s.
      await sleep(300);
      rmSync(file);
      versions.push(await write(open(file)));
      rises(versions);
    });

    it.each([
      'DELETE FROM nestjs_locked; DELETE FROM nestjs_locked_version',
      'DROP TABLE nestjs_locked',
      'DROP TABLE nestjs_locked_version',
      'DROP TABLE nestjs_locked; DROP TABLE nestjs_locked_version',
    ])('rise over %s, even if the counter is ahead of the clock', async (sql) => {
      const file = newFile();
      // Each opening puts the counter 0.13 s further ahead.
      const stores = Array.from({ length: 20 }, () => open(file));
      const versions = [];
      for (const store of stores) versions.push(await write(store));
      (await openDatabase(file)).exec(sql);
      for (const store of stores.slice(0, 2)) versions.push(await write(store));
      rises(versions);
    });

    it('rise over a power failure that undoes all writes since the latest one that was synced', async () => {
      const file = newFile();
      const store = open(file);
      const versions = [await write(store)];
      const disk = mkdtempSync(join(folder, 'disk-'));
      for (const end of ['', '-wal']) cpSync(file + end, join(disk, `file${end}`));
      for (let writes = 0; writes < 490; writes += 1) versions.push(await write(store));
      await store.close();
      for (const end of ['', '-wal']) cpSync(join(disk, `file${end}`), file + end);
      versions.push(await write(open(file)));
      rises(versions);
    });
  });

  describe('other processes', () => {
    it('lose no update of a counter, even if one of them is killed', async () => {
      const [file, counter] = [newFile(), join(folder, 'counter')];
      writeFileSync(counter, '0');
      const start = (times: number, leaseMs = 30_000): ChildProcess => {
        const counting: CounterOptions = { file, counter, times, leaseMs };
        const execArgv = ['--import', join(import.meta.dirname, '../../support/processes/typescript.mjs')];
        return fork(join(import.meta.dirname, 'sqlite-counter.process.ts'), [JSON.stringify(counting)], { execArgv });
      };
      const seen: number[] = [];
      // Only its lease is short, because the others have to wait until it expires.
      const victim = start(1_000, 3_000);
      const others = [start(60), start(60), start(60)];
      for (const child of [victim, ...others]) child.on('message', (count) => seen.push(Number(count)));
      // Unlike `exit`, `close` comes after the last message.
      const ends = [victim, ...others].map((child) => once(child, 'close'));
      let killedAfter = 0;
      victim.on('message', () => (killedAfter += 1) === 20 && victim.kill('SIGKILL'));
      try {
        expect(await Promise.all(ends)).toEqual([[null, 'SIGKILL'], ...others.map(() => [0, null])]);
        // The victim may have added once more without reporting it.
        const count = Number(readFileSync(counter, 'utf8'));
        expect(new Set(seen).size).toBe(seen.length);
        expect([seen.length, seen.length + 1]).toContain(count);
        expect(seen.length).toBeGreaterThanOrEqual(200);
      } finally {
        for (const child of [victim, ...others]) child.kill('SIGKILL');
      }
    });

    it('that write only delay a write, while the event loop runs. After a second, nothing was sent', async () => {
      const file = newFile();
      const store = open(file);
      const version = await getWrittenVersion(store.write(createWrite('key', A, null, true)));
      const database = await openDatabase(file);
      database.exec('BEGIN IMMEDIATE');
      let ticks = 0;
      const ticking = setInterval(() => (ticks += 1), 5);
      const written = store.write(createWrite('key', B, version, true));
      await until('timers have run', () => ticks > 10);
      database.exec('COMMIT');
      expect(await written).toMatchObject({ ok: true });
      clearInterval(ticking);
      database.exec('BEGIN IMMEDIATE');
      await expect(store.write(createWrite('key', A, null, true))).rejects.toMatchObject({ name: 'NotSentError' });
      expect((await store.read('key'))?.value).toEqual(B);
      database.exec('ROLLBACK');
    });
  });

  describe('a blocked event loop', () => {
    it('does not count towards the time for which a write waits for other processes', async () => {
      const file = newFile();
      const store = open(file);
      await store.read('key');
      const database = await openDatabase(file);
      database.exec('BEGIN IMMEDIATE');
      const written = store.write(createWrite('key', A, null, true));
      await sleep(1);
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 1_100);
      // The write finds the file locked once more.
      await sleep(30);
      database.exec('COMMIT');
      expect(await written).toMatchObject({ ok: true });
    });
  });

  describe('a series of calls', () => {
    it('lets timers run', async () => {
      const store = open();
      await store.read('key');
      let ticks = 0;
      const ticking = setInterval(() => (ticks += 1), 1);
      for (const end = performance.now() + 20_000; performance.now() < end;) {
        await store.read('key');
        if (ticks > 5) break;
      }
      clearInterval(ticking);
      expect(ticks).toBeGreaterThan(5);
    });
  });

  describe('a file', () => {
    it('that was deleted or replaced is left for the new one, so that all processes use the same', async () => {
      const file = newFile();
      const store = open(file);
      const version = await getWrittenVersion(store.write(createWrite('key', A, null, true)));
      for (const end of ['', '-wal', '-shm']) rmSync(file + end);
      const other = await getWrittenVersion(open(file).write(createWrite('key', B, null, true)));
      expect(await store.write(createWrite('key', A, version, true))).toEqual({
        ok: false,
        current: { version: other, value: B, ageMs, writtenAt: expect.any(Number) },
      });
    });

    it('can be opened by many stores at once', async () => {
      const file = newFile();
      const written = await Promise.all(
        Array.from({ length: 12 }, () => open(file).write(createWrite('key', A, null, true))),
      );
      expect(written.filter(({ ok }) => ok)).toHaveLength(1);
    });

    it.each(['', ':memory:', 'file:locks.sqlite', undefined])('cannot be %j', (file) => {
      expect(() => new SqliteStore({ file: file! })).toThrow(/file must be the path of a file/);
    });

    it('whose folder does not exist is a LockConfigError', async () => {
      await fails(join(folder, 'missing/locks.sqlite'), 'LOCK_CONFIG', /Create its folder/);
    });

    it('that is no database, or that of another application, is a LockConfigError, and is not changed', async () => {
      const text = newFile();
      writeFileSync(text, 'something else '.repeat(1_000));
      await fails(text, 'LOCK_CONFIG', /not a database of SQLite\. Set another file/);
      const file = newFile();
      const database = await openDatabase(file);
      database.exec('CREATE TABLE users (name TEXT)');
      const before = readFileSync(file);
      await fails(file, 'LOCK_CONFIG', /the database of another application.*Set another file/);
      expect(readFileSync(file)).toEqual(before);
    });

    it('whose table was created again without its primary key is a LockConfigError', async () => {
      const file = newFile();
      const store = open(file);
      await store.read('key');
      (await openDatabase(file)).exec(
        'DROP TABLE nestjs_locked; CREATE TABLE nestjs_locked (key, value, version, written_at)',
      );
      await expect(store.write(createWrite('key', A, null, true))).rejects.toMatchObject({ code: 'LOCK_CONFIG' });
      await fails(file, 'LOCK_CONFIG', /another program has changed\. Drop the tables/);
    });

    it('is refused on a network file system, which Linux tells by its number', () => {
      const type = (number: number) => ({ ...statfsSync(folder), type: number });
      expect(isOnNetworkFileSystem(folder)).toBe(false);
      expect(isOnNetworkFileSystem(folder, type(0x6969))).toBe(true);
      expect(isOnNetworkFileSystem(folder, type(0xff534d42))).toBe(true);
    });

    it('is the same through a symbolic link, even if that link has created it', async () => {
      const [file, link] = [newFile(), newFile()];
      symlinkSync(file, link);
      const version = await getWrittenVersion(open(link).write(createWrite('key', A, null, true)));
      expect(await open(file).read('key')).toMatchObject({ version });
    });

    // Only a privileged process may mount a file, so the list of mounts is given.
    it.each(['its path', 'a symbolic link'])('that is mounted without its folder is refused by %s', async (way) => {
      const [file, link] = [join(realpathSync(folder), `mounted by ${way}.sqlite`), newFile()];
      symlinkSync(file, link);
      const sqlite = await loadSqlite();
      const openBesideMount = (path: string) => () => {
        const mounts = `71 24 8:1 /srv/locks.sqlite ${path.replaceAll(' ', '\\040')} rw,relatime - ext4 /dev/sda1 rw\n`;
        new SqliteFile(sqlite, way === 'its path' ? file : link, { readMounts: () => mounts }).close();
      };
      expect(openBesideMount(file)).toThrow(/is mounted without its folder.*Mount the folder instead/);
      expect(openBesideMount(realpathSync(folder))).not.toThrow();
    });

    it('counts as mounted only if the list of Linux can be read, and has it', () => {
      expect([isMountPoint('/proc'), isMountPoint(folder)]).toEqual([true, false]);
      expect(isMountPoint('/proc', () => readFileSync(join(folder, 'missing'), 'utf8'))).toBe(false);
    });

    it('that is damaged is a LockBackendError', async () => {
      const file = newFile();
      const store = open(file);
      await store.write(createWrite('key', A, null, true));
      await store.close();
      const bytes = readFileSync(file);
      writeFileSync(file, bytes.fill(0xff, 4_096));
      await fails(file, 'LOCK_BACKEND', /is damaged\. Stop all processes/);
    });

    it('that may not be written is a LockConfigError', async () => {
      const [file, closedFolder] = [newFile(), join(folder, 'closed')];
      const store = open(file);
      await store.write(createWrite('key', A, null, true));
      await store.close();
      mkdirSync(closedFolder);
      chmodSync(folder, 0o777);
      chmodSync(file, 0o444);
      chmodSync(closedFolder, 0o555);
      await asOrdinaryUser(async () => {
        await fails(file, 'LOCK_CONFIG', /cannot be written\. Allow this user/);
        await fails(join(closedFolder, 'locks.sqlite'), 'LOCK_CONFIG', /cannot be opened\. .*allow this user/);
      });
    });

    it('needs no more space for renewals and releases, so that a full disk ends no lock', async () => {
      const file = newFile();
      const store = open(file);
      let version = await getWrittenVersion(store.write(createWrite('key', A, null, true)));
      const sizes = (): number[] => ['', '-wal', '-shm'].map((end) => statSync(file + end).size);
      const before = sizes();
      for (let renewals = 0; renewals < 2_000; renewals += 1) {
        version = await getWrittenVersion(store.write(createWrite('key', B, version, true)));
      }
      await getWrittenVersion(store.write(createWrite('key', null, version, true)));
      expect(sizes()).toEqual(before);
    });

    it('on a disk with little space refuses claims that join with a LockBackendError, and no others', async () => {
      const path = newFile();
      const store = open(path);
      const first = await getWrittenVersion(store.write(createWrite('key', A, null, true)));
      // As if the disk had less space than the store leaves to renewals.
      Object.assign(store, { file: new SqliteFile(await loadSqlite(), path, { minFreeBytes: Infinity }) });
      await expect(store.write(createWrite('other', A, null, true))).rejects.toMatchObject({
        code: 'LOCK_BACKEND',
        message: expect.stringContaining('the disk is full. New locks are refused until space is freed'),
      });
      const second = await getWrittenVersion(store.write(createWrite('key', B, first, true)));
      const batch = await store.writeBatch([createWrite('key', A, second), createWrite('other', A, null)]);
      expect(batch).toEqual([{ ok: true, version: second + 1n }, undefined]);
      await getWrittenVersion(store.write(createWrite('key', null, second + 1n, true)));
    });

    it('is not used after the store was closed', async () => {
      const store = open();
      await store.close();
      await expect(store.read('key')).rejects.toMatchObject({ code: 'LOCK_BACKEND' });
    });
  });

  async function fails(file: string, code: string, message: RegExp): Promise<void> {
    const error = await captureError(open(file).write(createWrite('key', A, null, true)));
    expect(error).toMatchObject({ code, message: expect.stringMatching(message) });
  }
});

/** Root may write everything. */
async function asOrdinaryUser(work: () => Promise<void>): Promise<void> {
  const { geteuid, seteuid } = process;
  if (geteuid?.() !== 0) return work();
  seteuid!(65_534);
  try {
    await work();
  } finally {
    seteuid!(0);
  }
}
