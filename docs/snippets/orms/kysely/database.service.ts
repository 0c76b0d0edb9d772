import {
  Injectable,
  Logger,
  type OnApplicationShutdown,
  type OnModuleInit,
} from '@nestjs/common';
import { ConfigService } from '@nestjs/config';
import { Kysely, PostgresDialect } from 'kysely';
import { Pool } from 'pg';

export interface Tables {
  wallet: { id: number; balance: number };
}

@Injectable()
export class DatabaseService implements OnModuleInit, OnApplicationShutdown {
  private readonly logger = new Logger(DatabaseService.name);
  readonly db: Kysely<Tables>;

  constructor(config: ConfigService) {
    const connectionString = config.getOrThrow<string>('DATABASE_URL');
    const pool = new Pool({ connectionString });
    const report = (error: Error) => this.logger.error(error.message);
    pool.on('error', report);
    pool.on('connect', (client) => client.on('error', report));
    this.db = new Kysely<Tables>({ dialect: new PostgresDialect({ pool }) });
  }

  async onModuleInit(): Promise<void> {
    await this.db.schema
      .createTable('wallet')
      .ifNotExists()
      .addColumn('id', 'integer', (column) => column.primaryKey())
      .addColumn('balance', 'integer', (column) => column.notNull())
      .execute();
  }

  async onApplicationShutdown(): Promise<void> {
    await this.db.destroy();
  }
}
