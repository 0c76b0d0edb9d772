/**
 * Selects each case of the suite in one of its modes, because these cases wait for leases in real time. The specs in
 * virtual time run the same code of each backend in all modes.
 */
export const ONE_MODE = /^(?!.*\[limit)/;

/** Selects the cases of load and of process exit. They run in real time, once for each backend, and take a minute. */
export const LOAD = /^load: /;

/** Selects the cases that `LOAD` does not select. */
export const WITHOUT_LOAD = /^(?!load: )/;

/** Selects the cases of `ONE_MODE` that `LOAD` does not select. */
export const ONE_MODE_WITHOUT_LOAD = /^(?!load: |.*\[limit)/;
