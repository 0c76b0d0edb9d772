import type { Knex } from 'knex';
import { fence } from 'nestjs-locked/transactions';

export async function fenceKnex(knex: Knex): Promise<void> {
  await knex.transaction((trx) => fence(trx));
  await fence(await knex.transaction());
}
