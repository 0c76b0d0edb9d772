import { describe, expect, it } from '@jest/globals';
import { SharedMemoryStore } from '../../../lib/backends/shared-memory/shared-memory.store.js';
import { LockConfigError, LockManager } from '../../../lib/core/index.js';
import { type BackendClaim, CasBackend } from '../../../lib/entries/backend.js';
import { SharedMemoryBackend } from '../../../lib/entries/shared-memory.js';

describe('a series of lock operations', () => {
  it('lets timers run, so that other locks are renewed', async () => {
    const locks = new LockManager({ backend: new SharedMemoryBackend({ buffer: SharedMemoryBackend.allocate() }) });
    let ticks = 0;
    const ticking = setInterval(() => (ticks += 1), 1);
    for (const end = performance.now() + 20_000; performance.now() < end;) {
      await locks.run('key', () => undefined);
      if (ticks > 3) break;
    }
    clearInterval(ticking);
    expect(ticks).toBeGreaterThan(3);
    await locks.close();
  });
});

describe('the buffer', () => {
  it.each([
    ['no buffer', undefined],
    ['memory that is not shared', new ArrayBuffer(1_024)],
    ['memory with other content', new SharedArrayBuffer(1_024)],
  ])('is rejected: %s', (_name, buffer) => {
    expect(() => new SharedMemoryStore({ buffer: buffer as SharedArrayBuffer })).toThrow(LockConfigError);
  });

  it.each([{ keys: 0 }, { keys: 30_001 }, { keys: 1.5 }, { bytesPerBucket: 10 }, { bytesPerBucket: 2 ** 21 }])(
    'is not allocated for %p',
    (size) => expect(() => SharedMemoryBackend.allocate(size)).toThrow(LockConfigError),
  );

  it('causes an error with the size to choose if a queue is too long for it, and serves other keys', async () => {
    const buffer = SharedMemoryBackend.allocate({ keys: 4, bytesPerBucket: 256 });
    const locks = new LockManager({ backend: new SharedMemoryBackend({ buffer }) });
    await expect(locks.acquire('k'.repeat(300))).rejects.toThrow(/allocate\(\{ bytesPerBucket: 512 \}\)/);
    await expect(locks.acquire('k'.repeat(300))).rejects.toBeInstanceOf(LockConfigError);
    expect(await locks.run('a', () => 'served')).toBe('served');
    await locks.close();
  });

  it('has separate room for the records of 2,000 jobs, and causes an error when that is full', async () => {
    const backend = new SharedMemoryBackend({ buffer: SharedMemoryBackend.allocate({ keys: 1, bytesPerBucket: 256 }) });
    const writeRecords = async (group: string, bytes: number): Promise<void> => {
      const content = { value: 'v'.repeat(bytes), ttlMs: 600_000 };
      for (let n = 0; n < 2_000; n += 1) await backend.records.write(`${group}/${n}`, content, undefined);
    };
    await writeRecords('job', 2_000);
    await expect(writeRecords('run', 16_000)).rejects.toThrow('no room is left for the records');
    expect(await new LockManager({ backend }).run('a', () => 'served')).toBe('served');
  });

  it('has room to renew and withdraw every claim that it had room for', async () => {
    const refused = new Set<boolean>();
    for (let length = 1; length < 256; length += 1) {
      const store = new SharedMemoryStore({ buffer: SharedMemoryBackend.allocate({ keys: 1, bytesPerBucket: 256 }) });
      const backend = new CasBackend({ store });
      const [first, second] = ['first', 'second'].map((id) =>
        backend.claim({ key: 'k'.repeat(length), id, maxHolders: 2, leaseMs: 10_000 }),
      );
      const joined = async (claim: BackendClaim): Promise<boolean> => {
        const { held } = await Promise.resolve(claim.attempt({ enqueue: true })).catch(() => ({ held: false }));
        refused.add(!held);
        return held;
      };
      if (!(await joined(first!))) continue;
      if (await joined(second!)) expect(await second!.withdraw()).toBe(true);
      expect(await first!.renew(10_000)).toBe('renewed');
      expect(await first!.withdraw()).toBe(true);
    }
    expect(refused).toEqual(new Set([false, true]));
  });

  it('serves more keys than it was allocated for, reports when it is full, and reuses the room of deleted ones', async () => {
    const store = new SharedMemoryStore({ buffer: SharedMemoryBackend.allocate({ keys: 64, bytesPerBucket: 1_024 }) });
    const fill = async (): Promise<Map<string, bigint>> => {
      const filled = new Map<string, bigint>();
      try {
        for (let key = 0; key < 10_000; key += 1) {
          const written = await store.write({
            key: `key ${key}`,
            next: Buffer.from('x'),
            expected: null,
            notify: true,
          });
          if (written.ok) filled.set(`key ${key}`, written.version);
        }
      } catch (error) {
        expect(error).toBeInstanceOf(LockConfigError);
        expect(String(error)).toMatch(/allocate\(\{ bytesPerBucket: 2048 \}\), or more keys/);
      }
      return filled;
    };
    const filled = await fill();
    expect(filled.size).toBeGreaterThan(64);
    expect(filled.size).toBeLessThan(10_000);
    for (const [key, version] of filled)
      expect(await store.write({ key, next: null, expected: version, notify: true })).toMatchObject({ ok: true });
    expect((await fill()).size).toBe(filled.size);
  });
});

describe('versions', () => {
  it('rise for each key over deletions, whichever keys share its bucket', async () => {
    const store = new SharedMemoryStore({ buffer: SharedMemoryBackend.allocate({ keys: 1 }) });
    const last = new Map<string, bigint>();
    for (let round = 0; round < 200; round += 1) {
      for (const key of ['a', 'b', 'c']) {
        const written = await store.write({ key, next: Buffer.from(key), expected: null, notify: true });
        if (!written.ok) throw new Error('a conflict without another writer');
        expect(written.version).toBeGreaterThan(last.get(key) ?? 0n);
        last.set(key, written.version);
        expect(await store.read(key)).toMatchObject({ version: written.version });
        expect(
          await store.write({ key, next: Buffer.from('late'), expected: written.version - 1n, notify: true }),
        ).toMatchObject({ ok: false });
        expect(await store.write({ key, next: null, expected: written.version, notify: true })).toMatchObject({
          ok: true,
        });
      }
    }
  });
});
