import { expect, it } from '@jest/globals';
import { MemoryBackend } from '../../../../lib/entries/memory.js';
import { VirtualClock } from '../../../support/time/virtual-clock.js';

it('expired records that are never read again do not pile up in memory', async () => {
  const clock = new VirtualClock();
  const { records } = new MemoryBackend({ clock });
  for (let n = 0; n < 300; n++) {
    await records.write(`run/${n}`, { value: '', ttlMs: 10 }, undefined);
    await clock.advance(1);
  }
  const entries: ReadonlyMap<string, unknown> = Reflect.get(records, 'entries');
  expect(entries.size).toBeLessThan(40);
});
