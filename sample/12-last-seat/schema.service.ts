import { Injectable, type OnModuleInit } from '@nestjs/common';
import { Pool } from 'pg';

@Injectable()
export class SchemaService implements OnModuleInit {
  constructor(private readonly pool: Pool) {}

  async onModuleInit() {
    // The advisory lock of PostgreSQL lets one replica at a time change the schema.
    await this.pool.query(`
      BEGIN;
      SELECT pg_advisory_xact_lock(1);
      CREATE TABLE IF NOT EXISTS concert (id text PRIMARY KEY, seats_left integer NOT NULL);
      CREATE TABLE IF NOT EXISTS ticket (
        id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
        client_key text NOT NULL UNIQUE,
        concert text NOT NULL
      );
      COMMIT`);
  }
}
