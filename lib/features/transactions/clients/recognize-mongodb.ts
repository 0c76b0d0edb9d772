// These functions recognize the objects of MongoDB's driver and of Mongoose, in the way that recognize-orms.ts
// describes.
import { hasMethods } from './has-methods.js';

type Document = Record<string, unknown>;

/**
 * The public members of the driver's `ClientSession` that the fence uses. Mongoose has the same class.
 *
 * @internal
 */
export interface Session {
  readonly hasEnded?: unknown;
  inTransaction(): boolean;
}

/**
 * The public members of the driver's `Db` that the fence uses.
 *
 * @internal
 */
export interface Database {
  readonly databaseName: string;
  collection(name: string): {
    findOneAndUpdate(filter: Document, update: Document, options: Document): Promise<{ value: Document | null }>;
  };
  listCollections(filter: Document, options: Document): { toArray(): Promise<unknown[]> };
}

/** @internal */
export function isMongoSession(candidate: object): candidate is Session {
  return hasMethods<Session>(candidate, 'inTransaction') && typeof candidate.hasEnded === 'boolean';
}

/**
 * Returns the `Db` for itself or for an open Connection of Mongoose, and undefined for anything else.
 *
 * @internal
 */
export function findDatabase(candidate: unknown): Database | undefined {
  const database: object = Object(Reflect.get(Object(candidate), 'db') ?? candidate);
  const isDatabase = hasMethods<Database>(database, 'collection', 'listCollections');
  return isDatabase && typeof database.databaseName === 'string' ? database : undefined;
}
