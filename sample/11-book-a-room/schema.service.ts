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
      CREATE EXTENSION IF NOT EXISTS btree_gist;
      CREATE TABLE IF NOT EXISTS booking (
        id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
        client_key text NOT NULL UNIQUE,
        room text NOT NULL,
        during tstzrange NOT NULL,
        EXCLUDE USING gist (room WITH =, during WITH &&)
      );
      COMMIT`);
  }
}
