import { expect, it, jest } from '@jest/globals';
import { loadSqlite } from '../../../../lib/backends/sqlite/sqlite.driver.js';

it('a Node without SQLite and without the package better-sqlite3 causes a LockConfigError with advice', async () => {
  const modules = jest.spyOn(process, 'getBuiltinModule').mockReturnValue(undefined);
  await expect(loadSqlite()).rejects.toMatchObject({
    code: 'LOCK_CONFIG',
    message: expect.stringMatching(/use Node 22\.13 or later, or install and build the package better-sqlite3/),
  });
  modules.mockRestore();
});
