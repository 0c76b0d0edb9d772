import { integer, pgTable } from 'drizzle-orm/pg-core';

export const wallets = pgTable('wallet', {
  id: integer().primaryKey(),
  balance: integer().notNull(),
});
