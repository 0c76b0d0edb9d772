import { beforeAll, describe, expect, it } from '@jest/globals';
import { findFreePort } from '../../support/servers/free-port.js';
import { useApplication, withVersion } from './use-application.js';

const NEST_PACKAGES = ['common', 'core', 'microservices', 'platform-express', 'platform-fastify'];
const APOLLO_5 = {
  '@apollo/server': '5.5.1',
  '@as-integrations/express5': '1.1.2',
  '@as-integrations/fastify': '3.1.0',
};
const APPLICATIONS = [
  { nest: '10.4.22', graphql: '12.2.2', others: { '@apollo/server': '4.12.2', '@as-integrations/fastify': '2.1.1' } },
  { nest: '11.2.12', graphql: '13.4.5', others: { ...APOLLO_5, '@nestjs/platform-fastify': '11.2.8' } },
  {
    nest: '12.5.1',
    graphql: '14.0.3',
    others: { ...APOLLO_5, '@nestjs/microservices': '12.1.1', '@nestjs/platform-fastify': '12.5.0' },
  },
];

const DEFAULT_FORMAT = {
  middleware: '423 LOCK_NOT_ACQUIRED, retry',
  busy: '423 LOCK_NOT_ACQUIRED, retry',
  down: '503 LOCK_BACKEND, retry',
  own: '500 no code',
};
const OWN_FORMAT = {
  middleware: '423 own HttpException, retry',
  busy: '423 own HttpException, retry',
  down: '503 own HttpException, retry',
};
const DEFAULT_CODES = ['LOCK_NOT_ACQUIRED', 'LOCK_LOST'];
const ERROR_NAMES = ['LockNotAcquiredError', 'LockLostError'];

describe.each(APPLICATIONS)('exception filters on Nest $nest', ({ nest, graphql, others }) => {
  const runScript = useApplication(
    {
      ...withVersion(nest, '@nestjs', NEST_PACKAGES),
      ...withVersion(graphql, '@nestjs', ['apollo', 'graphql']),
      '@sentry/nestjs': '11.21.0',
      graphql: '16.15.0',
      ...others,
    },
    ['exception-filters.mjs'],
  );

  describe.each(['express', 'fastify'])('and %s,', (platform) => {
    let results: Record<string, unknown>;
    beforeAll(async () => {
      results = runScript('exception-filters.mjs', platform, String(await findFreePort())) as typeof results;
    });

    describe.each([
      ['from the root module', 'root'],
      ['from a module after LockModule', 'later'],
      ['from useGlobalFilters', 'main'],
    ])('%s:', (_title, place) => {
      const getResult = (filter: string): unknown => results[`${filter} ${place}`];
      // On other transports, Nest tries the filter of LockModule before that of the root module.
      const codes = place === 'root' ? DEFAULT_CODES : ERROR_NAMES.map((name) => `own ${name}`);
      const reportedFromGraphql = place === 'root' ? [] : ERROR_NAMES;

      it('a catch-all filter formats 423 and 503', () => {
        const http = { ...OWN_FORMAT, lost: '500 own LockLostError', own: '500 own RangeError' };
        expect(getResult('all')).toMatchObject({ http, graphql: codes, rpc: codes });
      });

      it('a filter for HttpException formats all lock errors over HTTP', () => {
        const http = { ...OWN_FORMAT, lost: '500 own HttpException', own: '500 no code' };
        expect(getResult('http')).toMatchObject({ http, graphql: DEFAULT_CODES, rpc: DEFAULT_CODES });
      });

      it('a filter for LockError receives the error itself', () => {
        const http = { busy: '500 own LockNotAcquiredError', down: '500 own LockBackendError', own: '500 no code' };
        expect(getResult('lock')).toMatchObject({ http, graphql: codes, rpc: codes });
      });

      it('the filter of Sentry reports only the status 500 over HTTP', () => {
        const reportedFromHttp = ['LockLostError', 'RangeError'];
        expect(getResult('sentry')).toMatchObject({ http: DEFAULT_FORMAT, reportedFromHttp, reportedFromGraphql });
      });

      it('a subclass of LockErrorFilter receives each lock error once', () => {
        expect(getResult('subclass')).toEqual({
          http: { ...DEFAULT_FORMAT, lost: '500 LOCK_LOST' },
          reportedFromHttp: [...ERROR_NAMES, 'LockBackendError'],
          graphql: DEFAULT_CODES,
          reportedFromGraphql,
          rpc: DEFAULT_CODES,
        });
      });
    });
  });
});
