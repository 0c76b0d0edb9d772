import { type Family } from './family.js';

/** A family in which long lists of keys overlap, so that faults and busy keys break their chains. */
export function createLongListsFamily(family: Family): Family {
  return { ...family, name: `${family.name}-long-lists`, hasLongLists: true };
}
