import { defineContract, postgres15, postgresDriver } from '@prisma/orm-postgres/contract-builder';
import postgres from '@prisma/orm-postgres/runtime';
import { fence } from 'nestjs-locked/transactions';

const contract = defineContract(
  { requiredCapabilities: [...postgres15, ...postgresDriver] },
  ({ field, model, type }) => ({
    models: { Wallet: model('Wallet', { fields: { id: field.column(type.Int()).id() } }).sql({ table: 'wallet' }) },
  }),
);

export async function fencePrisma(url: string): Promise<void> {
  const db = postgres({ contract, url });
  await db.transaction((tx) => fence(tx));
  await db.transaction((tx) => tx.transaction((savepoint) => fence(savepoint, { table: 'shop.fences' })));
  // @ts-expect-error: the client is no transaction
  await fence(db);
}
