import { type Family } from './family.js';

/** A family in which calls for several keys meet keys that stay busy for many holders, so that they often back off. */
export function createBusyKeysFamily(family: Family): Family {
  return { ...family, name: `${family.name}-busy-keys`, hasBusyKeys: true };
}
