import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { Body, Controller, type ExecutionContext, ParseUUIDPipe, Post, UseInterceptors } from '@nestjs/common';
import { LockInterceptor, LockService } from 'nestjs-locked';
import { AppModule } from '../../../docs/snippets/key-from-input/app.module.js';
import { RefundsController } from '../../../docs/snippets/key-from-input/refunds.controller.js';
import { Replicas } from '../../support/applications/replicas.js';
import { type RedisServer, startRedisServer } from '../../support/servers/redis-server.js';
import { until } from '../../support/time/until.js';

const ID = '0b9f6c1e-3a52-4d7b-9c0e-5f2a8d41e7ab';
const INVALID_VALUES = [undefined, null, '', 'A'.repeat(2_000), '\ud800', 7, [ID], { toString: 1 }];

const getUncheckedKey = (context: ExecutionContext): string => `cart:${context.switchToHttp().getRequest().body.id}`;

@Controller('unchecked')
class UncheckedController {
  @Post()
  @UseInterceptors(LockInterceptor(getUncheckedKey))
  async checkOut(@Body('id', ParseUUIDPipe) id: string): Promise<string> {
    return id;
  }
}

describe('the recipe "Keys from client input"', () => {
  let redis: RedisServer;
  let replicas: Replicas;

  beforeAll(async () => {
    redis = await startRedisServer();
    process.env['REDIS_URL'] = redis.url;
    const controllers = [RefundsController, UncheckedController];
    replicas = await Replicas.start(AppModule, { controllers });
  });
  afterAll(async () => {
    await replicas?.stop();
    await redis?.stop();
  });

  it('responds to a missing or invalid UUID with 400', async () => {
    const bodies = [undefined, ...INVALID_VALUES.map((cartId) => ({ cartId }))];
    const responses = await Promise.all(bodies.map((body) => post('carts/checkout', body)));
    expect(responses.map((response) => response.status)).toEqual(bodies.map(() => 400));
  });

  it('responds with 500 if only a pipe validates the input, because the key function runs before the pipe', async () => {
    for (const body of [{}, { id: 'A'.repeat(2_000) }]) {
      expect(await (await post('unchecked', body)).json()).toMatchObject({ statusCode: 500, code: 'LOCK_CONFIG' });
    }
  });

  it('waits for the lock of another replica, whatever the case of the UUID', async () => {
    const [body, key] = [{ cartId: ID.toUpperCase() }, `cart:${ID}`];
    const locks = replicas.apps[1].get(LockService);
    const lock = await locks.acquire(key);
    const response = post('carts/checkout', body);
    await until('the request waits', async () => (await locks.inspect(key)).waiters.length > 0);
    await lock.release();
    expect(await (await response).json()).toEqual(body);
  });

  it.each(['ship', 'refund'])('orders/:id/%s locks order:7 for the ID 07, and rejects +7', async (action) => {
    const locks = replicas.apps[1].get(LockService);
    const lock = await locks.acquire('order:7');
    const response = post(`orders/07/${action}`, undefined);
    await until('the request waits', async () => (await locks.inspect('order:7')).waiters.length > 0);
    expect((await post(`orders/+7/${action}`, undefined)).status).toBe(400);
    await lock.release();
    expect(await (await response).json()).toEqual({ id: 7 });
  });

  async function post(path: string, body: object | undefined): Promise<Response> {
    return fetch(`${await replicas.apps[0].getUrl()}/${path}`, {
      method: 'POST',
      headers: body ? { 'Content-Type': 'application/json' } : {},
      body: body ? JSON.stringify(body) : null,
    });
  }
});
