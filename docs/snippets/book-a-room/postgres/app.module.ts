import { Logger, Module } from '@nestjs/common';
import { ConfigModule, ConfigService } from '@nestjs/config';
import { Pool } from 'pg';
import { BookingsController } from './bookings.controller.js';
import { BookingsService } from './bookings.service.js';

function createPool(config: ConfigService) {
  const connectionString = config.get('DATABASE_URL', 'postgres://postgres@127.0.0.1/postgres');
  // Without error listeners, the process crashes when PostgreSQL closes a connection.
  const logError = (error: Error) => Logger.error(error.message);
  return new Pool({ connectionString })
    .on('error', logError)
    .on('connect', (client) => client.on('error', logError));
}

@Module({
  imports: [ConfigModule.forRoot({ isGlobal: true })],
  controllers: [BookingsController],
  providers: [
    BookingsService,
    { provide: Pool, inject: [ConfigService], useFactory: createPool },
  ],
})
export class AppModule {}
