import { Injectable, type OnModuleInit } from '@nestjs/common';
import { Locked } from 'nestjs-locked';
import { fenceTableSql } from 'nestjs-locked/transactions';
import { Pool } from 'pg';

@Injectable()
export class SchemaService implements OnModuleInit {
  constructor(private readonly pool: Pool) {}

  @Locked('schema')
  async onModuleInit() {
    await this.pool.query(fenceTableSql('postgres'));
    await this.pool.query(`
      CREATE TABLE IF NOT EXISTS payment (
        booking integer NOT NULL,
        key text NOT NULL,
        amount integer NOT NULL,
        status text NOT NULL DEFAULT 'started',
        PRIMARY KEY (booking, key)
      );
      CREATE UNIQUE INDEX IF NOT EXISTS payment_once ON payment (booking) WHERE status <> 'declined'`);
  }
}
