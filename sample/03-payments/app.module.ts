import { Module } from '@nestjs/common';
import { LockModule } from 'nestjs-locked';
import { PostgresBackend } from 'nestjs-locked/postgres';
import { Pool } from 'pg';
import { PaymentsController } from './payments.controller.js';
import { Payments } from './payments.js';

/** Called at start-up, so that a test can import AppModule before it sets the variable. */
const databaseUrl = (): string => process.env['DATABASE_URL'] ?? 'postgres://postgres@127.0.0.1/postgres';

@Module({
  imports: [
    LockModule.forRootAsync({
      useFactory: () => ({
        backend: new PostgresBackend({ url: databaseUrl(), createTable: true }),
        // If a replica crashes or is paused, its bookings stay locked for up to this time.
        leaseMs: 3_000,
      }),
    }),
  ],
  controllers: [PaymentsController],
  providers: [Payments, { provide: Pool, useFactory: openPool }],
})
export class AppModule {}

function openPool(): Pool {
  const pool = new Pool({ connectionString: databaseUrl() });
  // Without these listeners, the process would end when PostgreSQL ends a connection.
  const report = (error: Error): void => console.error(error.message);
  return pool.on('error', report).on('connect', (client) => client.on('error', report));
}
