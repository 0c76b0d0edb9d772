import { inspect } from 'node:util';
import type { CaseSelector, CaseSelectionOptions } from './case-selection-options.interface.js';

/** The properties by which a case is selected. */
interface SelectableCase {
  readonly name: string;
  readonly tags: readonly string[];
}

/**
 * Returns the cases of a selection, in the order of the suite.
 *
 * @throws Error if a selector matches no case, if `except` leaves out all cases of a selector of `only`, or if no case
 * is selected.
 */
export function selectCases<Case extends SelectableCase>(
  suite: readonly Case[],
  { only, except = [] }: CaseSelectionOptions<string>,
): Case[] {
  for (const selector of [...(only ?? []), ...except]) assertMatchesCase(suite, selector);
  const selected = suite.filter(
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
export function assertMatchesCase(suite: readonly SelectableCase[], selector: CaseSelector<string>): void {
  if (suite.some((variant) => matches(variant, selector))) return;
  const tags = [...new Set(suite.flatMap((variant) => variant.tags))].toSorted().join(', ');
  throw new Error(
    `No conformance case matches ${inspect(selector)}. Use { name } with the full name of a case, or a tag: ${tags}.`,
  );
}

/** Returns whether the case has the tag or the name that the selector gives. */
export function matches({ name, tags }: SelectableCase, selector: CaseSelector<string>): boolean {
  return typeof selector === 'string' ? tags.includes(selector) : selector.name === name;
}

function matchesAny(variant: SelectableCase, selectors: readonly CaseSelector<string>[]): boolean {
  return selectors.some((selector) => matches(variant, selector));
}
