import { describe, expect, it, jest } from '@jest/globals';
import { CasBackend, type CasStore } from '../../../../lib/entries/backend.js';
import { MemoryStore } from '../../../support/backends/memory.store.js';
import { LockManager } from '../../../../lib/core/lock-manager.js';
import { NestLocksStore } from '../../../../lib/entries/nestjs-locks.js';
import { countKeys } from '../../../support/conformance/memory.fixture.js';
import { VirtualClock } from '../../../support/time/virtual-clock.js';
import { createAgelessStore, GatedStore } from './gated-store.js';

const content = { value: 'value', ttlMs: 30_000 };

function setUp() {
  const clock = new VirtualClock();
  const store = new MemoryStore(() => clock.now());
  const connect = (through: CasStore = store): CasBackend => new CasBackend({ store: through }, { clock });
  return { clock, store, connect, countValues: () => countKeys({ list: () => store.list('') }) };
}

describe('an expired record in a compare-and-swap store', () => {
  it('is deleted by the first process that reads it', async () => {
    const { clock, connect, countValues } = setUp();
    await connect().records.write('job/a', content, undefined);
    await clock.advance(29_000);
    expect(await connect().records.read('job/a')).toMatchObject({ value: 'value', ageMs: 29_000 });
    await clock.advance(1_000);
    expect([await connect().records.read('job/a'), await countValues()]).toEqual([undefined, 0]);
  });

  it('is left out of a listing if the store is read-only, which costs one failed write', async () => {
    const { clock, connect, store } = setUp();
    const { records } = connect();
    for (const name of ['report/a', 'report/b']) await records.write(name, content, undefined);
    await records.write('report/c', { ...content, ttlMs: 60_000 }, undefined);
    await clock.advance(30_000);
    const write = jest.spyOn(store, 'write').mockRejectedValue(new Error('read-only'));
    const names = [];
    for await (const { name } of connect().records.list('report/')) names.push(name);
    expect([names, write.mock.calls.length]).toEqual([['report/c'], 1]);
  });

  it('does not keep a new record from being created', async () => {
    const { clock, connect } = setUp();
    await connect().records.write('job/a', content, undefined);
    await clock.advance(30_000);
    expect(await connect().records.write('job/a', content, undefined)).toMatchObject({ ok: true });
  });

  it('is not deleted if its writer renews it after the read', async () => {
    const { clock, store, connect } = setUp();
    const gated = new GatedStore(store);
    const { records } = connect();
    const created = await records.write('job/a', content, undefined);
    await clock.advance(30_000);
    gated.next('write', { executeAfter: new Promise<void>((resolve) => clock.setTimeout(resolve, 10)) });
    const reading = connect(gated).records.read('job/a');
    await clock.advance(5);
    await records.write('job/a', { ...content, value: 'renewed' }, created.ok ? created.version : undefined);
    await clock.advance(5);
    expect([(await reading)?.value, gated.count('write')]).toEqual(['renewed', 1]);
  });

  it('is recognized in a store without ages by a process that has seen its version for ttlMs', async () => {
    const { clock, connect } = setUp();
    const store = createAgelessStore();
    await connect(store).records.write('job/a', content, undefined);
    await clock.advance(50_000);
    const { records } = connect(store);
    expect((await records.read('job/a'))?.ageMs).toBe(0);
    await clock.advance(29_000);
    expect((await records.read('job/a'))?.ageMs).toBe(29_000);
    await clock.advance(1_000);
    expect(await records.read('job/a')).toBeUndefined();
  });

  it('is deleted by a sweep, which a write of a record starts at most every 10 s', async () => {
    const { clock, connect, countValues } = setUp();
    const { records } = connect();
    const writeAfter = async (delayMs: number, name: string): Promise<number> => {
      await clock.advance(delayMs);
      await records.write(name, content, undefined);
      await clock.advance(0);
      return countValues();
    };
    expect(await writeAfter(0, 'run/1')).toBe(1);
    expect(await writeAfter(60_000, 'run/2')).toBe(1);
    expect(await writeAfter(9_000, 'run/3')).toBe(2);
    expect(await writeAfter(60_000, 'run/4')).toBe(1);
  });
});

it('the records of a reopened backend use its new store', async () => {
  const backend = new CasBackend({ store: () => Object.assign(new MemoryStore(), { close: async () => undefined }) });
  const { records } = backend;
  await new LockManager({ backend }).close();
  const locks = new LockManager({ backend });
  expect(await records.write('job/a', content, undefined)).toMatchObject({ ok: true });
  await locks.close();
});

it('a key of @nestjs/locks with the reserved prefix does not collide with a record', async () => {
  const backend = new CasBackend({ store: createAgelessStore() });
  await backend.records.write('job/a', { ...content, ttlMs: 600_000 }, undefined);
  const store = new NestLocksStore(backend);
  expect(await store.acquire('nestjs-locked:record:job/a', 'owner', 600_000)).toMatchObject({ acquired: true });
  expect((await backend.records.read('job/a'))?.value).toBe('value');
  await store.onApplicationShutdown();
});
