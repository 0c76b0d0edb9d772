// #region settings
import { DataSource, type DataSourceOptions } from 'typeorm';
import { addTransactionalDataSource, initializeTransactionalContext } from 'typeorm-transactional';

// First in main.ts:
initializeTransactionalContext();

// As an option of TypeOrmModule.forRootAsync:
export const dataSourceFactory = async (options?: DataSourceOptions): Promise<DataSource> =>
  addTransactionalDataSource(new DataSource(options!));
// #endregion
