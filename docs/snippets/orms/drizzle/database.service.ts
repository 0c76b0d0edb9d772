import { Injectable, type OnApplicationShutdown, type OnModuleInit } from '@nestjs/common';
import { ConfigService } from '@nestjs/config';
import { drizzle, type NodePgDatabase } from 'drizzle-orm/node-postgres';
import type { Pool } from 'pg';

@Injectable()
export class DatabaseService implements OnModuleInit, OnApplicationShutdown {
  readonly db: NodePgDatabase & { $client: Pool };

  constructor(config: ConfigService) {
    const connectionString = config.getOrThrow<string>('DATABASE_URL');
    this.db = drizzle(connectionString);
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
