import { Logger, Module } from '@nestjs/common';
import { ConfigModule, ConfigService } from '@nestjs/config';
import { Pool } from 'pg';
import { LinksController } from './links.controller.js';
import { LinksService } from './links.service.js';

function createPool(config: ConfigService) {
  const connectionString = config.get('DATABASE_URL', 'postgres://postgres@127.0.0.1/postgres');
  // Without an error listener, the process crashes when PostgreSQL closes an idle connection.
  return new Pool({ connectionString }).on('error', (error) => Logger.error(error.message));
}

@Module({
  imports: [ConfigModule.forRoot({ isGlobal: true })],
  controllers: [LinksController],
  providers: [LinksService, { provide: Pool, inject: [ConfigService], useFactory: createPool }],
})
export class AppModule {}
