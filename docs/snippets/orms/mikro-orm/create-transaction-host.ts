import type { EntityManager } from '@mikro-orm/core';
import type { TransactionHostLike } from 'nestjs-locked/transactions';

export const createTransactionHost = (em: EntityManager): TransactionHostLike => ({
  tx: em,
  isTransactionActive: () => em.isInTransaction(),
  withTransaction: (options, body) => em.transactional(body, { ...options, clear: true }),
});
