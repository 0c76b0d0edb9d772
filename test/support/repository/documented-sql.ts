import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { ROOT } from './source.js';

/** A block of SQL, or inline code that is a whole statement and not only its first words. */
const STATEMENT =
  /```sql\n([^]*?)```|```[^]*?```|`((?:ALTER|CREATE|DELETE|DROP|GRANT|REVOKE|TRUNCATE|UPDATE|VACUUM) [^`]*[a-z][^`]*)`/g;

/** Returns the SQL that the pages tell their readers to run. A block for MySQL says so in its first line. */
export function readDocumentedSql(): { page: string; dialect: 'postgres' | 'mysql'; sql: string }[] {
  const pages = ['docs', 'docs/backends', 'docs/migration', 'docs/recipes'].flatMap((folder) =>
    readdirSync(join(ROOT, folder)).flatMap((name) => (name.endsWith('.md') ? `${folder}/${name}` : [])),
  );
  return pages.flatMap((page) =>
    [...readFileSync(join(ROOT, page), 'utf8').matchAll(STATEMENT)]
      .flatMap(([, block, inline]) => block ?? inline ?? [])
      .map((sql) => ({ page, dialect: sql.startsWith('-- MySQL') ? 'mysql' : 'postgres', sql })),
  );
}
