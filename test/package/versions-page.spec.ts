import { describe, it, expect } from '@jest/globals';
import { MONGODB_VERSION, MYSQL_VERSION } from '../../tools/requirements.mjs';
import { PEER_APPLICATIONS } from '../compat/packages/peer-applications.js';
import { readPackageJson } from '../support/repository/source.js';
import { expectVersion, versionsOf } from '../support/repository/versions-page.js';

describe('docs/versions.md', () => {
  const { devDependencies } = readPackageJson();

  const peers = [
    'ioredis',
    'redis',
    'pg',
    'mysql2',
    'mongodb',
    'cron',
    '@nestjs/schedule',
    '@nestjs/terminus',
    '@opentelemetry/api',
  ];

  it.each([...peers, 'zookeeper'])('has the version of %s that the tests use', (name) => {
    expectVersion(devDependencies[name]!, versionsOf(name, 'all tests'));
  });

  it.each([
    ['MongoDB', MONGODB_VERSION],
    ['MySQL', MYSQL_VERSION],
  ])('has the version of %s that the tests use', (name, version) => {
    expectVersion(version, versionsOf(name, 'all tests'));
  });

  it('has the version of Nest that the tests use', () => {
    expectVersion(devDependencies['@nestjs/core']!, versionsOf('Nest', 'all tests'));
  });

  it.each(['Nest', ...peers, 'better-sqlite3'])('has the versions of %s that the short check runs', (name) => {
    const installed = PEER_APPLICATIONS.map(({ nest, dependencies }) => (name === 'Nest' ? nest : dependencies[name]!));
    // These versions are only installed: redis 4 is refused, and the others would have to be compiled.
    const run = installed.filter((version) => !/^(redis@4|better-sqlite3@(9|11|12))\./.test(`${name}@${version}`));
    const minors = run.map((version) => version.replace(/\.\d+$/, ''));
    const ofAllTests = versionsOf(name, 'all tests');
    expect(versionsOf(name, 'short check')).toEqual(minors.filter((minor) => !ofAllTests.includes(minor)));
  });
});
