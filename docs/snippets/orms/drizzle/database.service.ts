import {
  Injectable,
  Logger,
  type OnApplicationShutdown,
  type OnModuleInit,
} from '@nestjs/common';
import { ConfigService } from '@nestjs/config';
import { drizzle, type NodePgDatabase } from 'drizzle-orm/node-postgres';
import type { Pool } from 'pg';

@Injectable()
export class DatabaseService implements OnModuleInit, OnApplicationShutdown {
  private readonly logger = new Logger(DatabaseService.name);
  readonly db: NodePgDatabase & { $client: Pool };

  constructor(config: ConfigService) {
    const connectionString = config.getOrThrow<string>('DATABASE_URL');
    this.db = drizzle(connectionString);
    const report = (error: Error) => this.logger.error(error.message);
    this.db.$client.on('error', report);
    this.db.$client.on('connect', (client) => client.on('error', report));
  }

  async onModuleInit(): Promise<void> {
    await this.db.execute(
      'CREATE TABLE IF NOT EXISTS wallet (id int PRIMARY KEY, balance int NOT NULL)',
    );
  }

  async onApplicationShutdown(): Promise<void> {
    await this.db.$client.end();
  }
}
