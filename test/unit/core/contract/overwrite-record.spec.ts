import { describe, expect, it } from '@jest/globals';
import { overwriteRecord } from '../../../../lib/core/contract/overwrite-record.js';
import { MemoryBackend } from '../../../../lib/entries/memory.js';

const content = { value: 'value', ttlMs: 600_000 };

describe('overwriteRecord', () => {
  it('replaces and deletes a record whose version it does not know', async () => {
    const { records } = new MemoryBackend();
    const staleVersion = await overwriteRecord(records, 'report/a', content, undefined);
    const version = await overwriteRecord(records, 'report/a', { ...content, value: 'new' }, undefined);
    expect(await records.read('report/a')).toMatchObject({ value: 'new', version });
    await overwriteRecord(records, 'report/a', undefined, staleVersion);
    expect(await records.read('report/a')).toBeUndefined();
  });

  it('gives up after three retries', async () => {
    const { records } = new MemoryBackend();
    let writes = 0;
    records.write = async () => {
      writes += 1;
      return { ok: false, current: undefined };
    };
    await expect(overwriteRecord(records, 'report/a', content, undefined)).rejects.toThrow('keeps changing it');
    expect(writes).toBe(4);
  });
});
