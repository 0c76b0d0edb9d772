import { startMariaDb } from '../../test/support/servers/mariadb-server.js';
import { startMongoDb } from '../../test/support/servers/mongodb-server.js';
import { startPostgres } from '../../test/support/servers/postgres-server.js';
import { MONGODB_VERSION } from '../../tools/requirements.mjs';
import { createHttpSection } from '../http/create-http-section.js';
import { measureApplications } from '../http/measure-applications.js';
import type { HttpContender } from '../http/setups.js';
import { formatEstimate, type Scenario } from '../page.js';
import { estimate, ratio } from '../rounds.js';
import { readPackageVersions, readProgramVersion } from '../versions.js';

interface Database {
  readonly name: string;
  readonly title: string;
  readonly driver: string;
  /** Completes the sentence "The same application keeps its locks in <title>, …". */
  readonly description: string;
  readVersion(): string;
  start(): Promise<{ readonly url: string; stop(): Promise<unknown> }>;
}

const contenders: readonly HttpContender[] = ['nestjs-locked', 'by hand'];

const SQL_DESCRIPTION =
  'which does not wait for the disk here. By hand, a lock is a row: `INSERT`, unless it exists, then `DELETE`, on a ' +
  'pool of ten connections.';

export const httpOnDatabases = [
  createScenario({
    name: 'postgres',
    title: 'PostgreSQL',
    driver: 'pg',
    description: SQL_DESCRIPTION,
    readVersion: () => readProgramVersion('postgres'),
    start: startPostgres,
  }),
  createScenario({
    name: 'mariadb',
    title: 'MariaDB',
    driver: 'mysql2',
    description: SQL_DESCRIPTION,
    readVersion: () => readProgramVersion('mariadbd'),
    start: startMariaDb,
  }),
  createScenario({
    name: 'mongodb',
    title: 'MongoDB',
    driver: 'mongodb',
    description:
      'a replica set of one member. By hand, a lock is a document: `insertOne`, then `deleteOne`, on a pool of ten ' +
      "connections. Both contenders write with `{ w: 'majority', j: true }`, so they wait for the disk.",
    readVersion: () => MONGODB_VERSION,
    start: startMongoDb,
  }),
];

function createScenario({ name, title, driver, description, readVersion, start }: Database): Scenario {
  return {
    name,
    title: `HTTP requests on Fastify and ${title}`,
    onRedis: false,
    async measure(_redisUrl, settings) {
      // A database serves fewer requests than Redis in the same time.
      const shorter = { ...settings, warmUpRequests: settings.warmUpRequests / 2, requests: settings.requests / 2 };
      const server = await start();
      const comparison = { contenders, platform: 'Fastify', url: server.url } as const;
      const samples = await measureApplications(comparison, shorter).finally(() => server.stop());
      return createHttpSection({
        text:
          `The same application keeps its locks in ${title}, ${description} The CPU time and the latency are those ` +
          'of a whole request.',
        contenders,
        samples,
        settings: shorter,
        getCells: (contender) => ({
          'relative to by hand': formatEstimate(
            ratio(samples(contender, 'perSecond'), samples('by hand', 'perSecond')),
          ),
          'CPU, µs': formatEstimate(estimate(samples(contender, 'cpuMicros'))),
          'promoted bytes': formatEstimate(estimate(samples(contender, 'promotedBytes'))),
          'latency of one connection, µs': formatEstimate(estimate(samples(contender, 'latencyMicros'))),
        }),
        versions: [`${title} ${readVersion()}`, ...readPackageVersions(['@nestjs/core', 'fastify', driver])],
      });
    },
  };
}
