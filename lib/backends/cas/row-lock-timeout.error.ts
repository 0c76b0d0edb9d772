import { NotSentError } from '../../errors/not-sent.error.js';

/** The server has rolled back a write, because the row of its key stayed locked. The write can be repeated at once. */
export class RowLockTimeoutError extends NotSentError {
  constructor(table: string) {
    super(
      new Error(
        `lock timeout: the key's row in ${table} has stayed locked. Either another transaction holds the row, or ` +
          'many processes write the key and commits are slow',
      ),
    );
  }
}
