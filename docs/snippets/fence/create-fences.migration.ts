import { fenceTableSql } from 'nestjs-locked/transactions';
import type { MigrationInterface, QueryRunner } from 'typeorm';

export class CreateFences1798761600000 implements MigrationInterface {
  async up(queryRunner: QueryRunner) {
    await queryRunner.query(fenceTableSql('postgres')); // or 'mysql' or 'sqlite'
  }

  async down(queryRunner: QueryRunner) {
    await queryRunner.query('DROP TABLE nestjs_locked_fences');
  }
}
