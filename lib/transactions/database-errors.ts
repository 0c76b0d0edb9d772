import { STALE_TOKEN } from './fence.sql.js';

/** What an error of a database may say, with its codes in PostgreSQL, MySQL and MariaDB, and Prisma. */
const CODES = {
  /** The transaction was rolled back because of another one. */
  conflict: ['40001', '40P01', 'ER_LOCK_DEADLOCK', 'ER_CHECKREAD', 'P2034', '1213', '1020'],
  missingTable: ['42P01', 'ER_NO_SUCH_TABLE', '1146'],
  /** PostgreSQL has another code if the user may not even use the schema. */
  creationDenied: ['42501', '3F000', 'ER_TABLEACCESS_DENIED_ERROR', 'ER_DBACCESS_DENIED_ERROR', '1142', '1044'],
  /** PostgreSQL refuses all statements until the end of the transaction, because an earlier one has failed. */
  aborted: ['25P02'],
  /** The database has refused a token that is too old. */
  staleToken: [],
};

/** What has no code, but a message that all clients keep. */
const MESSAGES: Partial<Record<keyof typeof CODES, string>> = {
  // Of SQLite.
  missingTable: 'no such table: ',
  staleToken: STALE_TOKEN,
};

/** Returns whether the error, or one of its causes, says this. */
export function says(error: unknown, problem: keyof typeof CODES): boolean {
  const codes: readonly unknown[] = CODES[problem];
  const part = MESSAGES[problem];
  return causesOf(error).some(
    (cause) => codes.includes(codeOf(cause)) || (part !== undefined && String(cause.message).includes(part)),
  );
}

interface Cause {
  readonly code?: unknown;
  readonly message?: unknown;
  readonly cause?: unknown;
  /** The cause in the errors of Sequelize. */
  readonly parent?: unknown;
}

/** Returns the code of an error. If `$queryRawUnsafe` fails, Prisma has the code of the database only in the message. */
function codeOf({ code, message }: Cause): unknown {
  return code === 'P2010' ? /Code: `(\w+)`/.exec(String(message))?.[1] : code;
}

/** Returns the error with its causes, because clients and mappers wrap the error of the database. */
export function causesOf(error: unknown): Cause[] {
  const causes = new Set<Cause>();
  // In Jest, the errors of Node are no instances of the classes of the test.
  for (let each = error; typeof each === 'object' && each !== null && !causes.has(each);) {
    causes.add(each);
    const { cause, parent } = each as Cause;
    each = cause ?? parent;
  }
  return [...causes];
}
