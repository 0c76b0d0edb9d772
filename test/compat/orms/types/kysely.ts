import type { Kysely } from 'kysely';
import { fence } from 'nestjs-locked/transactions';

export async function fenceKysely(db: Kysely<{ wallet: { id: number } }>): Promise<void> {
  await db.transaction().execute((trx) => fence(trx));
  await fence(await db.startTransaction().execute());
}
