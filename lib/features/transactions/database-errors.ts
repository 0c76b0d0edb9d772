/** The kinds of errors that are handled, with their codes in PostgreSQL, MySQL, MariaDB, MongoDB and Prisma. */
const ERROR_CODES = {
  /** A statement has waited too long for a row. */
  lockTimeout: ['55P03', 'ER_LOCK_WAIT_TIMEOUT', '1205'],
  /** Another transaction of MongoDB has written the document. */
  writeConflict: [112],
  missingTable: ['42P01', 'ER_NO_SUCH_TABLE', '1146'],
  /** The user may not use the table. PostgreSQL reports 3F000 if the user cannot even use the schema. */
  denied: ['42501', '3F000', 'ER_TABLEACCESS_DENIED_ERROR', 'ER_DBACCESS_DENIED_ERROR', '1142', '1044'],
  /** A statement that needs a transaction was sent outside of one. */
  noTransaction: ['25P01', 'ER_SP_DOES_NOT_EXIST', '1305'],
  /** SQLite has refused a setting because a transaction is open. */
  inTransaction: [],
  /** A column or the primary key is missing, a column has another type, or the table has further constraints. */
  changedTable: [
    ...['42703', '42P10', '42804', '42846', '42883', '22001', '22003', '22P02', '23502', '23505', '55000'],
    ...['ER_BAD_FIELD_ERROR', 'ER_WARN_DATA_OUT_OF_RANGE', 'ER_DATA_TOO_LONG', 'ER_NO_DEFAULT_FOR_FIELD'],
    ...['WARN_DATA_TRUNCATED', 'ER_TRUNCATED_WRONG_VALUE_FOR_FIELD', '1054', '1264', '1406', '1364', '1265', '1366'],
    ...['ER_KEY_DOES_NOT_EXITS', '1176'],
  ],
};

/** The messages of SQLite, whose errors have no codes of their own. All clients preserve these fragments. */
const SQLITE_MESSAGES: Partial<Record<keyof typeof ERROR_CODES, RegExp>> = {
  missingTable: /no such table: /,
  inTransaction: /may not be changed inside a transaction/,
  changedTable: /no such column: |has no column named |ON CONFLICT clause does not match|constraint failed: /,
};

/** Returns whether the error, or one of its causes, is a database error of this kind. */
export function isDatabaseError(error: unknown, kind: keyof typeof ERROR_CODES): boolean {
  const codes: readonly unknown[] = ERROR_CODES[kind];
  return getCauseChain(error).some(
    (cause) => codes.includes(getErrorCode(cause)) || SQLITE_MESSAGES[kind]?.test(String(cause.message)) === true,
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
function getCauseChain(error: unknown): ErrorLike[] {
  const causes = new Set<ErrorLike>();
  // Do not use `instanceof Error`, because in Jest the errors of Node's own modules come from another realm.
  for (let current = error; typeof current === 'object' && current !== null && !causes.has(current);) {
    causes.add(current);
    const { cause, parent } = current as ErrorLike;
    current = cause ?? parent;
  }
  return [...causes];
}
