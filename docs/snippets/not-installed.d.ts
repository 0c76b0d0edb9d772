// Packages that orms.ts uses, and that only its test installs.

declare module '@mikro-orm/postgresql' {
  export interface EntityManager {
    transactional<T>(body: () => Promise<T>, options?: { clear?: boolean }): Promise<T>;
    execute(sql: string, values: unknown[]): Promise<unknown>;
    isInTransaction(): boolean;
  }
}

declare module '@nestjs-cls/transactional-adapter-prisma' {
  import { type TransactionalAdapter } from '@nestjs-cls/transactional';

  export type TransactionalAdapterPrisma = TransactionalAdapter<unknown, any, unknown>;
}

declare module 'kysely' {
  export const CompiledQuery: { raw(sql: string, parameters: unknown[]): unknown };
}
