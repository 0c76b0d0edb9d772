import { join } from 'node:path';
import { afterAll, expect, it } from '@jest/globals';
import { Installation, pack } from '../../support/processes/installation.js';

const installation = new Installation();
afterAll(() => installation.remove());

it('the decorators work in a unit test with Suites, which mocks each injected property', () => {
  installation.install({
    '@nestjs/common': '11.2.12',
    '@nestjs/core': '11.2.12',
    '@nestjs/schedule': '6.0.0',
    '@suites/di.nestjs': '3.1.0',
    '@suites/doubles.jest': '3.1.0',
    '@suites/unit': '3.1.1',
    jest: '29.7.0',
    'nestjs-locked': `file:${pack(installation.folder)}`,
    'reflect-metadata': '0.2.2',
    rxjs: '7.8.2',
  });
  installation.copy(join(import.meta.dirname, 'application/suites.cjs'), 'suites.cjs');
  const config = JSON.stringify({ testMatch: ['<rootDir>/suites.cjs'], transform: {} });
  const report = installation.run('node_modules/jest/bin/jest.js', '--json', '--config', config);
  expect(JSON.parse(report)).toMatchObject({ success: true, numPassedTests: 1 });
});
