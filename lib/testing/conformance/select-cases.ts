import { inspect } from 'node:util';
import { type CaseVariant, conformanceCases } from './cases/index.js';
import type { CaseSelector, ConformanceSelection } from './conformance-selection.interface.js';

/**
 * Returns the cases of a selection, in the order of the suite.
 *
 * @throws Error if a selector matches no case, if `except` leaves out all cases of a selector of `only`, or if no case
 * is selected.
 */
export function selectCases({ only, except = [] }: ConformanceSelection): CaseVariant[] {
  for (const selector of [...(only ?? []), ...except]) assertMatchesCase(selector);
  const selected = conformanceCases.filter(
    (variant) => (only === undefined || matchesAny(variant, only)) && !matchesAny(variant, except),
  );
  const unused = only?.find((selector) => !selected.some((variant) => matches(variant, selector)));
  if (unused !== undefined) {
    throw new Error(`${inspect(unused)} selects no conformance case, because "except" leaves out all of its cases.`);
  }
  if (selected.length === 0) throw new Error('The options "only" and "except" select no conformance case.');
  return selected;
}

/** @throws Error if the suite has no case that the selector matches. */
export function assertMatchesCase(selector: CaseSelector): void {
  if (conformanceCases.some((variant) => matches(variant, selector))) return;
  const tags = [...new Set(conformanceCases.flatMap((variant) => variant.tags))].toSorted().join(', ');
  throw new Error(
    `No conformance case matches ${inspect(selector)}. Use { name } with the full name of a case, or a tag: ${tags}.`,
  );
}

/** Returns whether the case has the tag or the name that the selector gives. */
export function matches({ name, tags }: CaseVariant, selector: CaseSelector): boolean {
  return typeof selector === 'string' ? tags.includes(selector) : selector.name === name;
}

function matchesAny(variant: CaseVariant, selectors: readonly CaseSelector[]): boolean {
  return selectors.some((selector) => matches(variant, selector));
}
