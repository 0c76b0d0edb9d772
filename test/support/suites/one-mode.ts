/**
 * Selects each case of the suite in one of its modes, because these cases wait for leases in real time. The specs in
 * virtual time run the same code of each backend in all modes.
 */
export const ONE_MODE = /^(?!.*\[limit)/;
