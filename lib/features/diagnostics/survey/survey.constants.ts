/** A hold counts as long after this time. It is a notice if other callers wait or are refused. */
export const LONG_HOLD_MS = 5_000;
