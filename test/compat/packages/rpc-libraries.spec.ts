import { describe, expect, it } from '@jest/globals';
import { findFreePort } from '../../support/servers/free-port.js';
import { useApplication, withVersion } from './use-application.js';

describe('a method that returns its handler', () => {
  const run = useApplication(
    {
      ...withVersion('11.2.12', '@nestjs', ['common', 'core', 'platform-express']),
      ...withVersion('1.15.2', '@orpc', ['contract', 'nest', 'server']),
      ...withVersion('3.52.1', '@ts-rest', ['core', 'nest']),
      zod: '3.25.76',
    },
    ['contract-routers.mjs'],
  );

  it.each([
    ['ts-rest', 'route'],
    ['ts-rest', 'router'],
    ['oRPC', 'route'],
    ['oRPC', 'router'],
  ])('to %s, for a %s, is locked during its work or refused at startup', (library, shape) => {
    // ts-rest does not apply a guard above a whole router.
    const status = library === 'ts-rest' && shape === 'router' ? 200 : 403;
    expect(run('contract-routers.mjs', library, shape)).toEqual({
      refused: Array(4).fill(expect.stringMatching(/^Wallets\.handle only returns its handler .*of a service.*$/)),
      balances: [20, 20],
      isHeldAfterTimeout: [true, true],
      guarded: { withoutLock: status, withLock: status },
      warnings: [],
    });
  });
});

describe.each([
  ['10.4.22', '10.4.22'],
  ['11.2.12', '11.2.12'],
  ['12.5.1', '12.1.1'],
])('gRPC on Nest %s', (nest, microservices) => {
  const run = useApplication(
    {
      ...withVersion(nest, '@nestjs', ['common', 'core']),
      '@nestjs/microservices': microservices,
      '@grpc/grpc-js': '1.14.7',
      '@grpc/proto-loader': '0.8.1',
    },
    ['grpc.mjs', 'bank.proto'],
  );

  it('has a status for each error, runs no canceled call, and loses no message of a stream', async () => {
    expect(run('grpc.mjs', String(await findFreePort()))).toEqual({
      statuses: {
        free: 'OK',
        busy: 'ABORTED',
        busyStream: 'ABORTED',
        deposits: 'OK',
        afterCanceledStream: 'OK',
        lost: 'INTERNAL',
        refused: ['INTERNAL', 'INTERNAL'],
        unavailable: 'UNAVAILABLE',
      },
      balance: 20,
      lateRunCount: 0,
      errorsAfterCancel: [],
      lastError: expect.stringContaining('Bank.exchange receives a stream from a gRPC client'),
    });
  });
});
