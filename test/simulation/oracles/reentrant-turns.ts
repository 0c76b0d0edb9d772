import { filterEvents } from '../history.js';
import { type Oracle } from './oracle.js';

/** Reentrant calls of one call chain run one after another. */
export const reentrantTurns: Oracle = {
  name: 'reentrant turns',
  check(history) {
    const inside = new Set<string>();
    return filterEvents(history, 'entered', 'exited').flatMap(({ event, caller, at }) => {
      if (event === 'exited') inside.delete(caller);
      else if (inside.has(caller))
        return [`at ${at.toFixed(1)} ms two reentrant calls of ${caller} run at the same time`];
      else inside.add(caller);
      return [];
    });
  },
};
