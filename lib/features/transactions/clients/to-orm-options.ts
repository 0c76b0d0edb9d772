import type { IsolationLevel, TransactionOptions } from '../../../core/api/lock-options.interface.js';
import type { OrmClient } from './sql-client.interface.js';

const PRISMA_LEVELS: Readonly<Record<IsolationLevel, string>> = {
  'READ COMMITTED': 'ReadCommitted',
  'REPEATABLE READ': 'RepeatableRead',
  SERIALIZABLE: 'Serializable',
};

/**
 * Returns the options of a transaction in the form that an ORM takes. An option that is not set is left out, so that
 * it does not replace a default of the application.
 *
 * @internal
 */
export function toOrmOptions(orm: OrmClient['orm'], { isolationLevel, timeoutMs }: TransactionOptions): object {
  return {
    ...(isolationLevel !== undefined && { isolationLevel: formatLevel(orm, isolationLevel) }),
    ...(timeoutMs !== undefined && { timeout: timeoutMs }),
  };
}

function formatLevel(orm: OrmClient['orm'], level: IsolationLevel): string {
  if (orm === 'Prisma') return PRISMA_LEVELS[level];
  return orm === 'TypeORM' ? level : level.toLowerCase();
}
