import { defineEntity, p } from '@mikro-orm/postgresql';

export const Wallet = defineEntity({
  name: 'Wallet',
  properties: { id: p.integer().primary(), balance: p.integer() },
});
