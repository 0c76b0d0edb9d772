/** A hold counts as long after this time. It is a notice if other callers wait or are refused. */
export const LONG_HOLD_MS = 5_000;

/** An event, such as a lost lock or the last report of a silent process, is only a notice after this time. */
export const EVENT_ALARM_MS = 240_000;
