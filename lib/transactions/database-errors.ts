import { STALE_TOKEN_CONSTRAINT } from './fence.sql.js';

/** The kinds of database errors that are handled, with their codes in PostgreSQL, MySQL, MariaDB and Prisma. */
const ERROR_CODES = {
  /** The transaction was rolled back because of a serialization failure or a deadlock. */
  conflict: ['40001', '40P01', 'ER_LOCK_DEADLOCK', 'ER_CHECKREAD', 'P2034', '1213', '1020'],
  missingTable: ['42P01', 'ER_NO_SUCH_TABLE', '1146'],
  /** The user is not allowed to create the table. PostgreSQL reports 3F000 if the user cannot even use the schema. */
  creationDenied: ['42501', '3F000', 'ER_TABLEACCESS_DENIED_ERROR', 'ER_DBACCESS_DENIED_ERROR', '1142', '1044'],
  /** An earlier statement has failed, so PostgreSQL rejects all statements until the end of the transaction. */
  aborted: ['25P02'],
  /** The database rejected a stale fencing token. This error is recognized by its message only. */
  staleToken: [],
};

/** Message fragments for the errors that have no code of their own. All clients preserve these fragments. */
const MESSAGE_FRAGMENTS: Partial<Record<keyof typeof ERROR_CODES, string>> = {
  // SQLite reports a missing table with this message.
  missingTable: 'no such table: ',
  staleToken: STALE_TOKEN_CONSTRAINT,
};

/** Returns whether the error, or one of its causes, is a database error of this kind. */
export function isDatabaseError(error: unknown, kind: keyof typeof ERROR_CODES): boolean {
  const codes: readonly unknown[] = ERROR_CODES[kind];
  const fragment = MESSAGE_FRAGMENTS[kind];
  return getCauseChain(error).some(
    (cause) =>
      codes.includes(getErrorCode(cause)) || (fragment !== undefined && String(cause.message).includes(fragment)),
  );
}

interface ErrorLike {
  readonly code?: unknown;
  readonly message?: unknown;
  readonly cause?: unknown;
  /** Sequelize stores the cause of an error in this property. */
  readonly parent?: unknown;
}

/**
 * Returns the code of an error. If Prisma's `$queryRawUnsafe` fails (P2010), the database's error code appears only in
 * the message.
 */
function getErrorCode({ code, message }: ErrorLike): unknown {
  return code === 'P2010' ? /Code: `(\w+)`/.exec(String(message))?.[1] : code;
}

/** Returns the error and all of its causes, because clients and ORMs wrap the error of the database. */
export function getCauseChain(error: unknown): ErrorLike[] {
  const causes = new Set<ErrorLike>();
  // Do not use `instanceof Error`, because in Jest the errors of Node's own modules come from another realm.
  for (let current = error; typeof current === 'object' && current !== null && !causes.has(current);) {
    causes.add(current);
    const { cause, parent } = current as ErrorLike;
    current = cause ?? parent;
  }
  return [...causes];
}
