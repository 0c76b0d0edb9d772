import { type INestApplication, type LoggerService } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { AppModule } from '../../../docs/snippets/orms/mongoose/app.module.js';
import { type MongoDbServer, startMongoDb } from '../../support/servers/mongodb-server.js';

describe('two replicas of the Mongoose application of docs/backends/mongodb.md', () => {
  const apps: INestApplication[] = [];
  const errors: string[] = [];
  const logger: LoggerService = {
    log: () => undefined,
    warn: () => undefined,
    error: (message: string) => errors.push(message),
  };
  let server: MongoDbServer;

  beforeAll(async () => {
    server = await startMongoDb();
    process.env['MONGODB_URL'] = server.url;
    const start = () => NestFactory.create(AppModule, { logger, abortOnError: false });
    apps.push(await start(), await start());
    for (const app of apps) await app.listen(0, '127.0.0.1');
  });
  afterAll(async () => {
    await Promise.all(apps.map((app) => app.close()));
    await server?.stop();
    expect(errors).toEqual([]);
  });

  it('lose none of twenty concurrent deposits', async () => {
    const urls = await Promise.all(apps.map((app) => app.getUrl()));
    const request = { method: 'POST', body: new URLSearchParams({ amount: '1' }) };
    const expected = Array.from({ length: 20 }, (_, index) => String(index + 1));
    const balances = expected.map(async (_, index) => {
      const response = await fetch(`${urls[index % 2]}/wallets/1/deposits`, request);
      return response.text();
    });
    expect((await Promise.all(balances)).toSorted()).toEqual(expected.toSorted());
  });
});
