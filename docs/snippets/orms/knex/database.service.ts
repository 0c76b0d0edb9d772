import { Injectable, type OnApplicationShutdown, type OnModuleInit } from '@nestjs/common';
import { ConfigService } from '@nestjs/config';
import knex, { type Knex } from 'knex';

@Injectable()
export class DatabaseService implements OnModuleInit, OnApplicationShutdown {
  readonly db: Knex;

  constructor(config: ConfigService) {
    const connectionString = config.getOrThrow<string>('DATABASE_URL');
    this.db = knex({ client: 'pg', connection: connectionString });
  }

  async onModuleInit(): Promise<void> {
    if (await this.db.schema.hasTable('wallet')) return;
    await this.db.schema.createTable('wallet', (table) => {
      table.integer('id').primary();
      table.integer('balance').notNullable();
    });
  }

  async onApplicationShutdown(): Promise<void> {
    await this.db.destroy();
  }
}
