import { Balances } from './balances.js';
import { Wallets } from './quick-start.js';
// #region postgres
import { Module } from '@nestjs/common';
import { LockModule } from 'nestjs-locked';
import { PostgresBackend } from 'nestjs-locked/postgres';

@Module({
  imports: [
    LockModule.forRootAsync({
      useFactory: () => ({ backend: new PostgresBackend({ url: process.env['DATABASE_URL']!, createTable: true }) }),
    }),
  ],
  providers: [Wallets, Balances],
})
export class StoredWalletModule {}
// #endregion
