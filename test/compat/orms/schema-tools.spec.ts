import { execFile } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { postgresTableSql } from 'nestjs-locked/postgres';
import { fenceTableSql } from 'nestjs-locked/transactions';
import { requireNodeWithSqlite } from '../../../tools/requirements.mjs';
import { COMMAND_TIMEOUT_MS } from '../../support/processes/command-timeout.js';
import { Installation } from '../../support/processes/installation.js';
import { readPackageJson, ROOT } from '../../support/repository/source.js';
import { type PostgresServer, startPostgres } from '../../support/servers/postgres-server.js';
import { createPostgresWallets, DRIZZLE_KIT_VERSION, queryPostgres } from '../../support/suites/orm-suites.js';

const { devDependencies } = readPackageJson();
const TOOLS = {
  '@mikro-orm/core': '6.6.16',
  '@mikro-orm/postgresql': '6.6.16',
  '@prisma/adapter-pg': '6.19.3',
  '@prisma/orm-postgres': '8.0.1',
  'drizzle-kit': DRIZZLE_KIT_VERSION,
  'drizzle-orm': devDependencies['drizzle-orm']!,
  pg: devDependencies['pg']!,
  // Prisma 7 downloads its schema engine. Prisma 6 also contains it as WebAssembly.
  prisma: '6.19.3',
  typeorm: devDependencies['typeorm']!,
};

const FENCES = 'public.nestjs_locked_fences';
const LOCKS = 'public.nestjs_locked';
const SEQUENCE = 'public.nestjs_locked_version';

const tools = new Installation();
let postgres: PostgresServer;

beforeAll(async () => {
  tools.install(TOOLS);
  postgres = await startPostgres();
});

afterAll(async () => {
  await postgres?.stop();
  tools.remove();
});

describe('the schema generator of MikroORM', () => {
  function updateSchema(setting: string): Promise<string[]> {
    tools.write(
      'mikro-orm.mjs',
      `import { EntitySchema, MikroORM } from '@mikro-orm/postgresql';
      const properties = { id: { type: 'integer', primary: true }, balance: { type: 'integer' } };
      const entities = [new EntitySchema({ name: 'Wallet', properties })];
      const orm = await MikroORM.init({ clientUrl: process.env.DATABASE_URL, entities, ${setting} });
      await orm.schema.updateSchema();
      await orm.close();`,
    );
    return listObjectsAfter(['mikro-orm.mjs']);
  }

  it('keeps all objects with the documented setting', async () => {
    const setting = readSetting('mikro-orm/app.module.ts', 'schemaGenerator');
    expect(await updateSchema(setting)).toEqual([LOCKS, FENCES, SEQUENCE]);
  });

  it('drops the tables without it', async () => {
    expect(await updateSchema('')).toEqual([SEQUENCE]);
  });
});

describe('prisma db push', () => {
  function push(settings: string): Promise<string[]> {
    // Without this generator, Prisma downloads its query engine.
    tools.write(
      'schema.prisma',
      `generator client {
        provider   = "prisma-client-js"
        engineType = "client"
      }
      datasource db {
        provider = "postgresql"
        url      = "postgresql://"
      }
      model wallet {
        id      Int @id
        balance Int
      }`,
    );
    // The adapter of Prisma 6 refuses the types "char", name and name[] of the system catalogs, so they become text.
    // Its engine also leaves a timer of one minute, for which the process must not wait.
    tools.write(
      'prisma.config.ts',
      `import { PrismaPg } from '@prisma/adapter-pg';
      import pg from 'pg';
      const TEXT_TYPES = { 18: 25, 19: 25, 1003: 1009 };
      const { addFields } = pg.Result.prototype;
      pg.Result.prototype.addFields = function (fields) {
        for (const field of fields) field.dataTypeID = TEXT_TYPES[field.dataTypeID] ?? field.dataTypeID;
        addFields.call(this, fields);
      };
      const { setTimeout } = globalThis;
      globalThis.setTimeout = (callback, ms, ...args) =>
        ms === 60_000 ? setTimeout(callback, ms, ...args).unref() : setTimeout(callback, ms, ...args);
      const settings = { ${settings} };
      export default {
        ...settings,
        schema: 'schema.prisma',
        engine: 'js',
        experimental: { ...settings.experimental, adapter: true },
        adapter: async () => new PrismaPg({ connectionString: process.env.DATABASE_URL, allowExitOnIdle: true }),
      };`,
    );
    return listObjectsAfter([
      'node_modules/prisma/build/index.js',
      'db',
      'push',
      '--accept-data-loss',
      '--skip-generate',
    ]);
  }

  it('keeps all objects with the documented settings', async () => {
    const settings = ['experimental', 'tables'].map((name) => readSetting('schema-tools/prisma.config.ts', name));
    expect(await push(settings.join(' '))).toEqual([LOCKS, FENCES, SEQUENCE]);
  });

  it('drops the tables without them', async () => {
    expect(await push('')).toEqual([SEQUENCE]);
  });
});

describe('db update of Prisma 8', () => {
  /** Returns the operations that the command would apply. Its control client plans them without the command line. */
  async function plan(schema: string): Promise<string[]> {
    tools.write(
      'prisma-8.mjs',
      `import { defineContract, postgres15, postgresDriver } from '@prisma/orm-postgres/contract-builder';
      import { createPostgresControlClient } from '@prisma/orm-postgres/control';
      import { PostgresContractSerializer } from '@prisma/orm-target-postgres/target/runtime';
      const contract = defineContract({ requiredCapabilities: [...postgres15, ...postgresDriver] }, ({ field, model, type }) => ({
        models: { Wallet: model('Wallet', { fields: { id: field.column(type.Int()).id() } }).sql({ table: 'wallet' }) },
      }));
      const client = createPostgresControlClient({ connection: process.argv[2] });
      const result = await client.dbUpdate({
        contract: { formatVersion: 1, ...new PostgresContractSerializer().serializeContract(contract) },
        mode: 'plan',
        migrationsDir: 'migrations',
        invocation: { cwd: process.cwd(), dbGiven: true, flags: [] },
        acceptDataLoss: true,
        answerQuestions: async () => [],
      });
      await client.close();
      console.log(JSON.stringify(result.value.plan.operations.map(({ id }) => id)));`,
    );
    const tables = [
      postgresTableSql(`${schema}.nestjs_locked`),
      fenceTableSql('postgres', `${schema}.nestjs_locked_fences`),
    ];
    const url = await createPostgresWallets(postgres, ['CREATE SCHEMA locks', ...tables]);
    const options = { cwd: tools.folder, timeout: COMMAND_TIMEOUT_MS };
    // Prisma 8 needs Node.js 22.
    const { stdout } = await promisify(execFile)(requireNodeWithSqlite(), ['prisma-8.mjs', url], options);
    return JSON.parse(stdout) as string[];
  }

  it('keeps the tables in a schema that its contract does not have', async () => {
    expect(await plan('locks')).toEqual(['table.wallet']);
  });

  it('drops them from the schema public', async () => {
    expect(await plan('public')).toEqual(['dropTable.nestjs_locked', 'dropTable.nestjs_locked_fences', 'table.wallet']);
  });
});

describe('drizzle-kit push', () => {
  const documentedConfig = readSnippet('schema-tools/drizzle.config.ts');

  function push(config: string, table?: string): Promise<string[]> {
    tools.write('schema.ts', readSnippet('schema-tools/schema.ts'));
    tools.write('drizzle.config.ts', config.replace('src/schema.ts', 'schema.ts'));
    return listObjectsAfter(['node_modules/drizzle-kit/bin.cjs', 'push', '--force'], table);
  }

  it('keeps all objects with the documented configuration, if the locks have a schema of their own', async () => {
    const objects = await push(documentedConfig, 'locks.nestjs_locked');
    expect(objects).toEqual(['locks.nestjs_locked', 'locks.nestjs_locked_version', FENCES]);
  });

  it('keeps the tables but drops the sequence if the locks are in the schema public', async () => {
    expect(await push(documentedConfig)).toEqual([LOCKS, FENCES]);
  });

  it('drops all objects without tablesFilter', async () => {
    expect(await push(documentedConfig.replace(/tablesFilter.*/, ''))).toEqual([]);
  });
});

describe('TypeORM', () => {
  function initialize(settings: string): Promise<string[]> {
    tools.write(
      'typeorm.mjs',
      `import { DataSource, EntitySchema } from 'typeorm';
      const columns = { id: { type: 'int', primary: true }, balance: { type: 'int' } };
      const entities = [new EntitySchema({ name: 'wallet', columns })];
      const dataSource = new DataSource({ type: 'postgres', url: process.env.DATABASE_URL, entities, ${settings} });
      await dataSource.initialize();
      await dataSource.destroy();`,
    );
    return listObjectsAfter(['typeorm.mjs']);
  }

  it('keeps all objects with synchronize', async () => {
    expect(await initialize('synchronize: true')).toEqual([LOCKS, FENCES, SEQUENCE]);
  });

  it('drops the tables with dropSchema', async () => {
    expect(await initialize('synchronize: true, dropSchema: true')).toEqual([SEQUENCE]);
  });
});

/** Runs a schema tool on a new database with all objects of this package, and returns the objects that are left. */
async function listObjectsAfter(args: readonly string[], table?: string): Promise<string[]> {
  const url = await createPostgresWallets(postgres, [
    'CREATE SCHEMA locks',
    postgresTableSql(table),
    fenceTableSql('postgres'),
    'CREATE TABLE wallet (id int PRIMARY KEY)',
  ]);
  const options = { cwd: tools.folder, env: { ...process.env, DATABASE_URL: url }, timeout: COMMAND_TIMEOUT_MS };
  await promisify(execFile)(process.execPath, args, options);
  // The tool must have added this column. The exit code does not prove it, because Drizzle Kit also fails with 0.
  await queryPostgres(url, 'SELECT balance FROM wallet');
  const rows = await queryPostgres(
    url,
    `SELECT relnamespace::regnamespace || '.' || relname AS name FROM pg_class
      WHERE relkind IN ('r', 'S') AND relname LIKE 'nestjs%' ORDER BY name`,
  );
  return (rows as { name: string }[]).map(({ name }) => name);
}

function readSnippet(path: string): string {
  return readFileSync(join(ROOT, 'docs/snippets/orms', path), 'utf8');
}

/** Returns the line of a snippet that sets an option. */
function readSetting(path: string, option: string): string {
  return new RegExp(`^ *${option}: .*,$`, 'm').exec(readSnippet(path))![0];
}
