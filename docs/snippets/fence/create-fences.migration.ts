import { fenceTableSql } from 'nestjs-locked/transactions';
import type { MigrationInterface, QueryRunner } from 'typeorm';

// On PostgreSQL, fence() follows the option `schema` of TypeORM.
function getTable({ connection: { options } }: QueryRunner) {
  const schema = options.type === 'postgres' && options.schema ? `"${options.schema}".` : '';
  return `${schema}nestjs_locked_fences`;
}

export class CreateFences1798761600000 implements MigrationInterface {
  async up(queryRunner: QueryRunner) {
    await queryRunner.query(fenceTableSql('postgres', getTable(queryRunner))); // or 'mysql' or 'sqlite'
  }

  async down(queryRunner: QueryRunner) {
    await queryRunner.query(`DROP TABLE ${getTable(queryRunner)}`);
  }
}
