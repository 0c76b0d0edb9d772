import { DAY_MS } from '../../utils/time-units.js';

/** The time that is added to twice the lifetime, in case the clock of the database is set forward. */
const MARGIN_MS = 300_000;
/** A row with a longer lifetime, which is a century, never expires. */
const MAX_LIFETIME_MS = 100 * 365 * DAY_MS;

/**
 * Expiry times are rounded up to a multiple of this many seconds. Most renewals then leave the indexed column as it is,
 * so that the database does not have to change the index.
 */
export const EXPIRY_STEP_SECONDS = 60;

/** Returns how many seconds after a write an SQL store may delete the row, or null if it must keep the row. */
export function getRetentionSeconds(claimLifetimeMs = Infinity): number | null {
  return claimLifetimeMs <= MAX_LIFETIME_MS ? Math.ceil((2 * claimLifetimeMs + MARGIN_MS) / 1_000) : null;
}
