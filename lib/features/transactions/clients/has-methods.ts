import { hasMethod } from '../../../utils/validate-options.js';

/**
 * Returns whether an object has these methods of a client.
 *
 * @internal
 */
export function hasMethods<Client extends object>(
  candidate: object,
  ...methods: readonly (keyof Client & string)[]
): candidate is Client {
  return methods.every((method) => hasMethod(candidate, method));
}
