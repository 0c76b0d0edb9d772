// node shutdown-traffic.mjs <api> <Redis URL> <with|without>: shuts an application down while clients send orders, and
// prints as JSON what is wrong with the responses and the stored data.
import { Agent, request } from 'node:http';
import { text } from 'node:stream/consumers';
import { setTimeout as sleep } from 'node:timers/promises';
import KeyvValkey from '@keyv/valkey';
import { ApolloDriver } from '@nestjs/apollo';
import { CACHE_MANAGER, CacheModule } from '@nestjs/cache-manager';
import { Controller, Post } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { CqrsModule, EventBus, EventsHandler } from '@nestjs/cqrs';
import { GraphQLModule } from '@nestjs/graphql';
import { MercuriusDriver } from '@nestjs/mercurius';
import { ExpressAdapter } from '@nestjs/platform-express';
import { FastifyAdapter } from '@nestjs/platform-fastify';
import { Keyv } from 'keyv';
import { LockModule, LockService } from 'nestjs-locked';
import { createModule, decorate } from './decorate.mjs';

const [api, redisUrl, variant] = process.argv.slice(2);
const [Adapter, driver] = {
  REST: [ExpressAdapter],
  'Apollo on Express': [ExpressAdapter, ApolloDriver],
  'Apollo on Fastify': [FastifyAdapter, ApolloDriver],
  Mercurius: [FastifyAdapter, MercuriusDriver],
}[api];
const mailed = new Set();

class Ordered {
  id = crypto.randomUUID();
}

class Mailer {
  handle({ id }) {
    mailed.add(id);
  }
}
EventsHandler(Ordered)(Mailer);

async function order() {
  const event = new Ordered();
  app.get(EventBus).publish(event);
  await app.get(CACHE_MANAGER).set(event.id, true);
  return event.id;
}

class Orders {
  async post() {
    return { data: { order: await order() } };
  }
}
decorate(Orders, 'post', Post('orders'));
Controller()(Orders);

const openStore = () => new Keyv({ store: new KeyvValkey(redisUrl) });
const imports = [CqrsModule.forRoot(), CacheModule.register({ stores: [openStore()] })];
const schema = { typeDefs: 'type Query { order: ID }', resolvers: { Query: { order } } };
if (driver) imports.push(GraphQLModule.forRoot({ driver, ...schema }));
if (variant === 'with') imports.push(LockModule.forRoot({ drainMs: 120_000 }));
const root = createModule({ imports, controllers: [Orders], providers: [Mailer] });
const app = await NestFactory.create(root, new Adapter(), { logger: false, abortOnError: false });
await app.listen(0, '127.0.0.1');
const url = `${await app.getUrl()}/${driver ? 'graphql' : 'orders'}`;

const confirmed = [];
const failed = [];
/** Sends an order, and returns whether the server has accepted it. A client may repeat a refused order elsewhere. */
async function send(agent) {
  const response = await new Promise((resolve) =>
    request(url, { method: 'POST', agent, headers: { 'content-type': 'application/json' } }, resolve)
      .on('error', () => resolve(undefined))
      .end('{"query":"{order}"}'),
  );
  const body = response && (await text(response));
  if (response === undefined || response.statusCode === 503) return false;
  const id = response.statusCode < 300 && JSON.parse(body).data?.order;
  if (id) confirmed.push(id);
  else failed.push(body);
  return true;
}

const agents = Array.from({ length: 20 }, () => new Agent({ keepAlive: true }));
await Promise.all(agents.map(send));
// A locked job keeps the application open for one more order of each client.
if (variant === 'with') {
  const locks = app.get(LockService);
  void locks.run('job', async () => {
    for (let poll = 0; poll < 10_000 && !locks.isClosing; poll += 1) await sleep(5);
    await Promise.all(agents.map(send));
  });
}
// No request is in flight when Nest begins, so that the result does not depend on a race.
const closed = app.close('SIGTERM');
for (let poll = 0; poll < 10_000 && app.getHttpServer().listening; poll += 1) await sleep(5);
await Promise.all([closed, ...agents.map(send)]);

const store = openStore();
const stored = await Promise.all(confirmed.map((id) => store.get(id)));
await store.disconnect();
// The process ends only if the application has disconnected its cache too.
console.log(
  JSON.stringify({
    confirmedCount: confirmed.length,
    failed,
    lostEventCount: confirmed.filter((id) => !mailed.has(id)).length,
    lostWriteCount: stored.filter((value) => !value).length,
  }),
);
