import { startMariaDb } from '../../test/support/mariadb-server.js';
import { startPostgres } from '../../test/support/postgres-server.js';
import { CONNECTIONS } from '../http/application.js';
import { measureApplications } from '../http/measure-applications.js';
import type { HttpContender } from '../http/setups.js';
import { formatEstimate, formatNumber, type Scenario } from '../page.js';
import { estimate, ratio } from '../rounds.js';
import { readPackageVersions, readProgramVersion } from '../versions.js';

interface Database {
  readonly name: string;
  readonly title: string;
  readonly program: 'postgres' | 'mariadbd';
  readonly driver: string;
  start(): Promise<{ readonly url: string; stop(): Promise<unknown> }>;
}

const contenders: readonly HttpContender[] = ['nestjs-locked', 'by hand'];

export const httpOnSql = [
  createScenario({ name: 'postgres', title: 'PostgreSQL', program: 'postgres', driver: 'pg', start: startPostgres }),
  createScenario({ name: 'mariadb', title: 'MariaDB', program: 'mariadbd', driver: 'mysql2', start: startMariaDb }),
];

function createScenario({ name, title, program, driver, start }: Database): Scenario {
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
      return {
        text:
          `The same application keeps its locks in ${title}, which does not wait for the disk here. By hand, a lock is ` +
          'a row: `INSERT`, unless it exists, then `DELETE`, on a pool of ten connections. The CPU time and the latency ' +
          'are those of a whole request.\n\n' +
          `Processes for each contender: ${shorter.processes}, each after ${formatNumber(shorter.warmUpRequests)} ` +
          'requests that do not count.',
        chart: {
          title: `Requests per second, ${CONNECTIONS} connections`,
          bars: Object.fromEntries(contenders.map((each) => [each, estimate(samples(each, 'perSecond')).value])),
        },
        rows: contenders.map((contender) => ({
          '': contender,
          'requests/s': formatEstimate(estimate(samples(contender, 'perSecond'))),
          'relative to by hand': formatEstimate(
            ratio(samples(contender, 'perSecond'), samples('by hand', 'perSecond')),
          ),
          'CPU, µs': formatEstimate(estimate(samples(contender, 'cpuMicros'))),
          'promoted bytes': formatEstimate(estimate(samples(contender, 'promotedBytes'))),
          'latency of one connection, µs': formatEstimate(estimate(samples(contender, 'latencyMicros'))),
        })),
        versions: [
          `${title} ${readProgramVersion(program)}`,
          ...readPackageVersions(['@nestjs/core', 'fastify', driver]),
        ],
      };
    },
  };
}
