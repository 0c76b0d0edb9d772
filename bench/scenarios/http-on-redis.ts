import { Redis } from 'ioredis';
import { CONNECTIONS, type Platform } from '../http/application.js';
import { createHttpSection } from '../http/create-http-section.js';
import { measureApplications, type ServerUsage } from '../http/measure-applications.js';
import type { HttpContender } from '../http/setups.js';
import { formatEstimate, formatNumber, type Scenario } from '../page.js';
import { difference, estimate, ratio, sum } from '../rounds.js';
import { readPackageVersions } from '../versions.js';

const contenders: readonly HttpContender[] = [
  'no lock',
  'LockModule, route not locked',
  'nestjs-locked',
  'by hand',
  'murlock',
  'redlock',
  'redlock, auto-pipelining',
];

export const httpOnRedis = [createScenario('Fastify'), createScenario('Express')];

function createScenario(platform: Platform): Scenario {
  const name = platform.toLowerCase();
  return {
    name,
    title: `HTTP requests on ${platform} and Redis`,
    onRedis: true,
    async measure(url, settings) {
      const redis = new Redis(url);
      const readServerUsage = () => readRedisUsage(redis);
      const samples = await measureApplications({ contenders, platform, url, readServerUsage }, settings);
      redis.disconnect();
      const formatAdded = (contender: HttpContender, figure: 'cpuMicros' | 'latencyMicros') =>
        contender === 'no lock'
          ? ''
          : formatEstimate(difference(samples(contender, figure), samples('no lock', figure)));
      const formatBase = (figure: 'cpuMicros' | 'latencyMicros') =>
        formatNumber(estimate(samples('no lock', figure)).value);
      return createHttpSection({
        text:
          'A Nest application has one route, whose handler waits for 2 ms. Each request locks a key of its own. By hand, ' +
          `a lock is \`SET NX PX\`, then a script that compares and deletes. ${CONNECTIONS} connections send requests ` +
          'as fast as they can, and all figures except the rate are for one request. The latency is measured with one ' +
          `connection. Without a lock, a request takes ${formatBase('cpuMicros')} µs of CPU time, and its latency is ` +
          `${formatBase('latencyMicros')} µs. Promoted bytes are those that reach the old generation of the heap.`,
        contenders,
        samples,
        settings,
        getCells: (contender) => ({
          'nestjs-locked, relative to it': formatEstimate(
            ratio(samples('nestjs-locked', 'perSecond'), samples(contender, 'perSecond')),
          ),
          'CPU added, µs': formatAdded(contender, 'cpuMicros'),
          scripts: estimate(samples(contender, 'scripts')).value.toFixed(2),
          'CPU of Redis, µs': formatEstimate(estimate(samples(contender, 'serverMicros'))),
          'promoted bytes': formatEstimate(estimate(samples(contender, 'promotedBytes'))),
          'latency added, µs': formatAdded(contender, 'latencyMicros'),
        }),
        versions: readPackageVersions(['@nestjs/core', name, 'ioredis', 'murlock', 'redlock']),
      });
    },
  };
}

/** Reads the counters of the whole server, which include the work for its other clients. */
async function readRedisUsage(redis: Redis): Promise<ServerUsage> {
  const [cpu, commands] = await Promise.all([redis.info('cpu'), redis.info('commandstats')]);
  const sumMatches = (text: string, pattern: RegExp) =>
    sum(Array.from(text.matchAll(pattern), ([, value]) => Number(value)));
  return {
    cpuMicros: sumMatches(cpu, /^used_cpu_(?:sys|user):([\d.]+)/gm) * 1e6,
    scripts: sumMatches(commands, /^cmdstat_eval(?:sha)?:calls=(\d+)/gm),
  };
}
