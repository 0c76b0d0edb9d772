import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { Controller, Module, Param, Post } from '@nestjs/common';
import { ConfigModule } from '@nestjs/config';
import type { HttpException, INestApplication } from '@nestjs/common';
import { LockModule } from 'nestjs-locked';
import { PostgresBackend } from 'nestjs-locked/postgres';
import { Pool } from 'pg';
import { GiftsService } from '../../../docs/snippets/single-use-link/gifts.service.js';
import { LinksService } from '../../../docs/snippets/single-use-link/links.service.js';
import { HttpProvider } from '../../support/applications/http-provider.js';
import { Replicas } from '../../support/applications/replicas.js';
import { ROOT } from '../../support/repository/source.js';
import { type PostgresServer, startPostgres } from '../../support/servers/postgres-server.js';

const CLICKS = 20;

@Controller('links')
class LinksController {
  constructor(private readonly links: LinksService) {}

  @Post(':token')
  use(@Param('token') token: string): Promise<unknown> {
    return this.links.use(token);
  }
}

@Module({
  imports: [ConfigModule.forRoot()],
  controllers: [LinksController],
  providers: [
    LinksService,
    GiftsService,
    {
      provide: Pool,
      useFactory: () => new Pool({ connectionString: process.env['DATABASE_URL'] }).on('error', () => undefined),
    },
  ],
})
class AppModule {}

describe('the recipe "Single-use links"', () => {
  const provider = new HttpProvider();
  let postgres: PostgresServer;
  let replicas: Replicas;

  beforeAll(async () => {
    postgres = await startPostgres();
    await provider.start();
    Object.assign(process.env, { DATABASE_URL: postgres.url, GIFTS_URL: provider.url });
    const page = readFileSync(join(ROOT, 'docs/recipes/charge-once.md'), 'utf8');
    for (const [, sql] of page.matchAll(/```sql\n(.*?)```/gs)) await postgres.admin.query(sql!);
    const lockModule = LockModule.forRootAsync({
      useFactory: () => ({ backend: new PostgresBackend({ url: postgres.url, createTable: true }), waitMs: Infinity }),
    });
    replicas = await Replicas.start(AppModule, { imports: [lockModule] });
  });
  afterAll(async () => {
    for (const app of replicas?.apps ?? []) await app.get(Pool).end();
    await replicas?.stop();
    await Promise.all([postgres?.stop(), provider.stop()]);
  });

  it('accepts one of many concurrent clicks', async () => {
    const token = await createLink();
    const statuses = await replicas.callConcurrently(CLICKS, (app) => click(app, token));
    expect(statuses.toSorted()).toEqual([201, ...Array<number>(CLICKS - 1).fill(410)]);
  });

  it('rejects an unknown and an expired link, and does not store the token', async () => {
    const [token, gift] = [await createLink(), await createGift()];
    for (const table of ['link', 'gift_link']) {
      const { rows } = await postgres.admin.query(`UPDATE ${table} SET expires_at = now() RETURNING *`);
      for (const secret of [token, gift]) expect(JSON.stringify(rows)).not.toContain(secret);
    }
    const [app] = replicas.apps;
    expect([await click(app, token), await click(app, 'unknown'), await redeem(app, gift)]).toEqual([410, 410, 410]);
  });

  it('rejects a link of the other kind', async () => {
    const [app] = replicas.apps;
    expect([await click(app, await createGift()), await redeem(app, await createLink())]).toEqual([410, 410]);
  });

  it('keeps the link valid when the side effect fails, and runs the side effect successfully once', async () => {
    const token = await createGift();
    provider.respond = async () => [provider.requests.length === 1 ? 500 : 200, {}];
    const statuses = await replicas.callConcurrently(CLICKS, (app) => redeem(app, token));
    expect(statuses.toSorted()).toEqual([201, ...Array<number>(CLICKS - 2).fill(410), 502]);
    const keys = provider.requests.map(({ headers }) => headers['idempotency-key']);
    expect(keys).toEqual([expect.any(String), keys[0]]);
  });

  function createLink(): Promise<string> {
    return replicas.apps[0].get(LinksService).create('ann');
  }

  function createGift(): Promise<string> {
    return replicas.apps[0].get(GiftsService).create('ann');
  }
});

async function click(app: INestApplication, token: string): Promise<number> {
  return (await fetch(`${await app.getUrl()}/links/${token}`, { method: 'POST' })).status;
}

function redeem(app: INestApplication, token: string): Promise<number> {
  return app
    .get(GiftsService)
    .redeem(token)
    .then(
      () => 201,
      (error: HttpException) => error.getStatus(),
    );
}
