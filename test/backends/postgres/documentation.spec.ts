import { describe, expect, it } from '@jest/globals';
import { AppModule } from '../../../docs/snippets/postgres/app.module.js';
import { RECORD_KEY_PREFIX } from '../../../lib/backends/cas/cas-store.interface.js';
import { REPORT_PREFIX } from '../../../lib/features/diagnostics/reports/process-report.js';
import { expectExclusion } from '../../support/repository/documentation.js';
import { startPostgres } from '../../support/servers/postgres-server.js';

const REPORTS = RECORD_KEY_PREFIX + REPORT_PREFIX;

describe('the code of the documentation', () => {
  it('PostgreSQL: two applications exclude each other, and no lock stays in the table', async () => {
    const postgres = await startPostgres();
    process.env['DATABASE_URL'] = postgres.url;
    try {
      await expectExclusion(AppModule);
      const { rows } = await postgres.admin.query<{ key: Buffer }>('SELECT key FROM nestjs_locked');
      // An application that has run long enough to report its refused call leaves that report behind.
      expect(rows.map(({ key }) => key.toString()).filter((key) => !key.startsWith(REPORTS))).toEqual([]);
    } finally {
      await postgres.stop();
    }
  });
});
