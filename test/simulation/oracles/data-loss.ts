import { filterEvents, type Entry, type Fault } from '../history.js';

/** Faults after which the store has forgotten grants, or ends leases early. */
const DATA_LOSS_FAULTS: readonly Fault[] = ['failover', 'restarted empty', 'server clock set'];

/** Returns when the store forgot grants, in true time. */
export function findDataLossTimes(history: readonly Entry[]): readonly number[] {
  return filterEvents(history, 'fault')
    .filter(({ fault }) => DATA_LOSS_FAULTS.includes(fault))
    .map(({ at }) => at);
}
