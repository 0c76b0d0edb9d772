import { expect, it } from '@jest/globals';
import { CasBackend, type CasStore } from '../../../lib/entries/backend.js';
import { listKeys } from '../backends/store-setup.js';
import { until } from '../time/until.js';

/** Tests that a store which reports ages gets rid of expired reservations. `open` returns an empty store. */
export function testReservationSweep(open: () => CasStore): void {
  it('is deleted during later requests if it is an expired reservation', async () => {
    const store = open();
    const reserve = (backend: CasBackend, key: string, ttlMs: number): Promise<unknown> =>
      backend.updateReservation({ type: 'reserve', key, id: 'id', owner: 'ann', ttlMs });
    // Each backend makes too few reservations to start a sweep.
    for (let group = 0; group < 10; group += 1) {
      const backend = new CasBackend({ store });
      await Promise.all(Array.from({ length: 20 }, (_, index) => reserve(backend, `cool-down-${group}-${index}`, 1)));
    }
    const backend = new CasBackend({ store });
    await until('the expired reservations are deleted', async () => {
      for (let count = 0; count < 32; count += 1) await reserve(backend, 'cool-down-5', 600_000);
      return (await listKeys(store, '')).length === 1;
    });
    expect(await backend.inspect('cool-down-5')).toMatchObject([{ reservation: { owner: 'ann' } }]);
  });
}
