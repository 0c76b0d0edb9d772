import type { EntityManager } from '@mikro-orm/core';
import type { EntityManager as SqlEntityManager } from '@mikro-orm/postgresql';
import { fence } from 'nestjs-locked/transactions';

export async function fenceMikroOrm(em: EntityManager, sqlEm: SqlEntityManager): Promise<void> {
  await em.transactional((fork) => fence(fork), { clear: true });
  await sqlEm.transactional((fork) => fence(fork), { clear: true });
}
