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
import type { OrmClient, SqlClient } from './sql-client.interface.js';

type Recognizer<Client> = (candidate: object) => Client | undefined;

const ORMS = [recognizeTypeOrm, recognizePrisma, recognizeDrizzle, recognizeKysely, recognizeKnex, recognizeMikroOrm];
const ORMS_AND_DRIVERS = [...ORMS, recognizePg, recognizeMysql2];

/**
 * Returns the SqlClient for an object of a supported ORM or driver, whether or not that object is a transaction.
 *
 * @internal
 */
export function recognizeSqlClient(candidate: object): SqlClient | undefined {
  return recognize(candidate, ORMS_AND_DRIVERS);
}

/**
 * Works like `recognizeSqlClient`, but only for ORMs.
 *
 * @internal
 */
export function recognizeOrmClient(candidate: object): OrmClient | undefined {
  return recognize(candidate, ORMS);
}

function recognize<Client>(candidate: object, recognizers: readonly Recognizer<Client>[]): Client | undefined {
  // A mock from a library has every method, and may throw if one is called.
  if (hasMethod(candidate, 'methodThatNoClientHas')) return undefined;
  for (const recognizer of recognizers) {
    const client = recognizer(candidate);
    if (client !== undefined) return client;
  }
  return undefined;
}
