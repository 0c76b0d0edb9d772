import { hasMethod } from '../../../utils/validate-options.js';
import { recognizeMysql2, recognizePg } from './recognize-drivers.js';
import {
  recognizeDrizzle,
  recognizeKnex,
  recognizeKysely,
  recognizeMikroOrm,
  recognizePrisma,
  recognizeTypeOrm,
} from './recognize-orms.js';
import type { SqlClient } from './sql-client.interface.js';

const RECOGNIZERS: readonly ((candidate: object) => SqlClient | undefined)[] = [
  recognizeTypeOrm,
  recognizePrisma,
  recognizeDrizzle,
  recognizeKysely,
  recognizeKnex,
  recognizeMikroOrm,
  recognizePg,
  recognizeMysql2,
];

/**
 * Returns the SqlClient for an object of a supported ORM or driver, whether or not that object is a transaction.
 *
 * @internal
 */
export function recognizeSqlClient(candidate: object): SqlClient | undefined {
  // A mock from a library has every method, and may throw if one is called.
  if (hasMethod(candidate, 'methodThatNoClientHas')) return undefined;
  for (const recognize of RECOGNIZERS) {
    const client = recognize(candidate);
    if (client !== undefined) return client;
  }
  return undefined;
}
