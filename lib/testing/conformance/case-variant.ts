import type { ConformanceCase } from './conformance-case.js';
import type { ConformanceTag } from './case-selection-options.interface.js';
import type { MutexMode } from './mutex-modes.js';

/** A conformance case, combined with one of the modes in which it runs. */
export interface CaseVariant<Context, Tag extends string> {
  readonly name: string;
  /** `name`, followed by the mode if the case runs in several modes. */
  readonly title: string;
  /** All tags of the case, including that of its mode. */
  readonly tags: readonly Tag[];
  readonly mode: MutexMode;
  readonly isTimingSensitive: boolean;
  readonly run: ConformanceCase<Context>['run'];
}

/**
 * Returns one variant of a mutex case for each of `mutexes`, and one variant of any other case.
 *
 * @param commonTags Further tags, which all variants get.
 */
export function createVariants<Context, Tag extends string = never>(
  cases: readonly ConformanceCase<Context>[],
  mutexes: readonly [MutexMode, ...MutexMode[]],
  commonTags: readonly Tag[] = [],
): CaseVariant<Context, Tag | ConformanceTag>[] {
  return cases.flatMap(({ name, modes, tags = [], isTimingSensitive = false, run }) =>
    (modes === 'every mutex' ? mutexes : [mutexes[0]]).map((mode) => ({
      name,
      title: modes === 'every mutex' ? `${name} [${mode.name}]` : name,
      tags: mode.mode === 'exclusive' ? [...commonTags, ...tags] : [...commonTags, ...tags, 'semaphore'],
      mode,
      isTimingSensitive,
      run,
    })),
  );
}
