import { Logger, Module } from '@nestjs/common';
import { ConfigModule, ConfigService } from '@nestjs/config';
import { Pool } from 'pg';
import { SchemaService } from './schema.service.js';
import { TicketsController } from './tickets.controller.js';
import { TicketsService } from './tickets.service.js';

function createPool(config: ConfigService) {
  const connectionString = config.get('DATABASE_URL', 'postgres://postgres@127.0.0.1/postgres');
  // Without error listeners, the process crashes when PostgreSQL closes a connection.
  const logError = (error: Error) => Logger.error(error.message);
  return new Pool({ connectionString }).on('error', logError).on('connect', (client) => client.on('error', logError));
}

@Module({
  imports: [ConfigModule.forRoot({ isGlobal: true })],
  controllers: [TicketsController],
  providers: [TicketsService, SchemaService, { provide: Pool, inject: [ConfigService], useFactory: createPool }],
})
export class AppModule {}
