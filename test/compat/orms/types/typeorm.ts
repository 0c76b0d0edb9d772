import { fence } from 'nestjs-locked/transactions';
import type { DataSource } from 'typeorm';

export async function fenceTypeOrm(dataSource: DataSource): Promise<void> {
  await dataSource.transaction((manager) => fence(manager));
  await fence(dataSource.createQueryRunner(), { table: 'staging.fences' });
  // @ts-expect-error: a DataSource is no transaction
  await fence(dataSource);
}
