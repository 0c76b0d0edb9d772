import { Logger, Module } from '@nestjs/common';
import { ConfigModule, ConfigService } from '@nestjs/config';
import { LockModule } from 'nestjs-locked';
import { PostgresBackend } from 'nestjs-locked/postgres';
import { Pool } from 'pg';
import { PaymentsController } from './payments.controller.js';
import { PaymentsService } from './payments.service.js';
import { SchemaService } from './schema.service.js';

const getUrl = (config: ConfigService) =>
  config.get('DATABASE_URL', 'postgres://postgres@127.0.0.1/postgres');

function createPool(config: ConfigService) {
  // Without an error listener, the process crashes when PostgreSQL closes an idle connection.
  return new Pool({ connectionString: getUrl(config) }).on('error', (error) =>
    Logger.error(error.message),
  );
}

@Module({
  imports: [
    ConfigModule.forRoot({ isGlobal: true }),
    LockModule.forRootAsync({
      inject: [ConfigService],
      useFactory: (config: ConfigService) => ({
        backend: new PostgresBackend({ url: getUrl(config), createTable: true }),
        leaseMs: 3_000,
      }),
    }),
  ],
  controllers: [PaymentsController],
  providers: [
    PaymentsService,
    SchemaService,
    { provide: Pool, inject: [ConfigService], useFactory: createPool },
  ],
})
export class AppModule {}
