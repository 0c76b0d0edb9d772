import { hasMethod } from '../../../utils/validate-options.js';
import { recognizeCustomClient } from './recognize-custom-client.js';
import { recognizeMysql2, recognizePg } from './recognize-drivers.js';
import {
  recognizeDrizzle,
  recognizeKnex,
  recognizeKysely,
  recognizeMikroOrm,
  recognizePrisma,
  recognizePrisma8,
  recognizeTypeOrm,
} from './recognize-orms.js';
import type { SqlClient } from './sql-client.interface.js';

const RECOGNIZERS = [
  recognizeTypeOrm,
  recognizePrisma,
  recognizePrisma8,
  recognizeDrizzle,
  recognizeKysely,
  recognizeKnex,
  recognizeMikroOrm,
  recognizePg,
  recognizeMysql2,
  recognizeCustomClient,
];

/**
 * Returns the SqlClient for an object of a supported ORM or driver, whether or not that object is a transaction.
 *
 * @internal
 */
export function recognizeSqlClient(candidate: object): SqlClient | undefined {
  // A mock from a library has every method, and may throw if one is called.
  if (hasMethod(candidate, 'methodThatNoClientHas')) return undefined;
  for (const recognizer of RECOGNIZERS) {
    const client = recognizer(candidate);
    if (client !== undefined) return client;
  }
  return undefined;
}
