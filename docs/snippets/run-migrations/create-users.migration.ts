import type { MigrationInterface, QueryRunner } from 'typeorm';

export class CreateUsers1767225600000 implements MigrationInterface {
  async up(queryRunner: QueryRunner) {
    await queryRunner.query('CREATE TABLE users (id serial PRIMARY KEY, name text NOT NULL)');
  }

  async down(queryRunner: QueryRunner) {
    await queryRunner.query('DROP TABLE users');
  }
}
