import { LockConfigError } from '../../errors/lock-config.error.js';
import { formatValue } from '../../errors/messages.js';

/**
 * Returns the values of each row in the result of a statement, as text. Depending on the client, the result is an array
 * of rows, an object with a `rows` property, or a tuple of the rows and metadata.
 *
 * @throws LockConfigError if the result has no rows in any of these forms.
 * @internal
 */
export function parseRows(result: unknown): string[][] {
  const rows = typeof result === 'object' && result !== null && 'rows' in result ? result.rows : result;
  if (!Array.isArray(rows)) {
    throw new LockConfigError(`fence(): query must return the rows of its statement, not ${formatValue(result)}`);
  }
  // Columns are read by position, because clients may rename them, for example to camel case.
  return (Array.isArray(rows[0]) ? rows[0] : rows).map((row: object) => Object.values(row).map(convertToText));
}

/** Converts a value to text. Some clients return bytes for a column with a binary collation. */
function convertToText(value: unknown): string {
  return ArrayBuffer.isView(value)
    ? Buffer.from(value.buffer, value.byteOffset, value.byteLength).toString()
    : String(value);
}
