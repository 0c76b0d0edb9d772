import { Logger, Module } from '@nestjs/common';
import { ConfigModule, ConfigService } from '@nestjs/config';
import { Pool } from 'pg';
import { BookingsController } from './bookings.controller.js';
import { BookingsService } from './bookings.service.js';
import { SchemaService } from './schema.service.js';

function createPool(config: ConfigService) {
  const connectionString = config.get('DATABASE_URL', 'postgres://postgres@127.0.0.1/postgres');
  // Without an error listener, the process crashes when PostgreSQL closes an idle connection.
  return new Pool({ connectionString }).on('error', (error) => Logger.error(error.message));
}

@Module({
  imports: [ConfigModule.forRoot({ isGlobal: true })],
  controllers: [BookingsController],
  providers: [BookingsService, SchemaService, { provide: Pool, inject: [ConfigService], useFactory: createPool }],
})
export class AppModule {}
