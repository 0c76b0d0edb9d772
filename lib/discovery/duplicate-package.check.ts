import 'reflect-metadata';
import type { ModulesContainer } from '@nestjs/core';
import { explained } from '../errors/messages.js';
import { isOfAnotherCopy } from '../lock.service.js';
import { providedBy } from './lock.explorer.js';

/**
 * Returns what is wrong if classes need the LockService of another copy of this package, and no module provides it.
 * `@Locked` and all other decorators inject it, too.
 */
export function copiesProblem(modules: ModulesContainer): string | undefined {
  const provided = new Set<unknown>([...modules.values()].flatMap(({ providers }) => [...providers.keys()]));
  const isMissing = (token: unknown): boolean => isOfAnotherCopy(token) && !provided.has(token);
  const users = providedBy(modules).filter(({ wrapper }) =>
    (wrapper.inject ?? injectedInto(wrapper.metatype)).some(isMissing),
  );
  if (users.length === 0) return undefined;
  const names = [...new Set(users.map(({ module }) => module))];
  return explained(
    `Two copies of nestjs-locked are loaded. These modules use another one than LockModule, so they get no locks: ${names.join(', ')}. ` +
      'Install one copy for both: `npm ls nestjs-locked` or `pnpm why nestjs-locked` shows where they come from. If there is ' +
      'only one, Jest has loaded it twice.',
    'two-copies',
  );
}

/**
 * Returns the tokens of `@Inject`, and the types of the other parameters without `@Optional`. With `@Inject`, an optional
 * parameter counts, too, because that of LockInterceptor has both.
 */
function injectedInto(type: unknown): unknown[] {
  if (typeof type !== 'function') return [];
  const of = <Item>(key: string): Item[] => (Reflect.getMetadata(key, type) as Item[] | undefined) ?? [];
  const parameters = [...of('design:paramtypes')];
  for (const index of of<number>('optional:paramtypes')) parameters[index] = undefined;
  for (const { index, param } of of<{ readonly index: number; readonly param: unknown }>('self:paramtypes'))
    parameters[index] = param;
  return [...parameters, ...of<{ readonly type: unknown }>('self:properties_metadata').map((each) => each.type)];
}
