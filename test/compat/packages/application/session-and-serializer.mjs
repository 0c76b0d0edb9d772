// node session-and-serializer.mjs <'session' or 'serializer'>: prints as JSON what happens with and without the advice.
import { EventEmitter, once } from 'node:events';
import { promisify } from 'node:util';
import { ClassSerializerInterceptor, Controller, Get, Post, Req, UseInterceptors } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import session from 'express-session';
import { LockInterceptor, LockModule, LockService } from 'nestjs-locked';
import { createModule, decorate } from './decorate.mjs';

const ITEM_COUNT = 20;

class ShopController {
  count(request) {
    return (request.session.items ??= []).length;
  }

  async add(request) {
    request.session.items.push('item');
  }

  async addWithReload(request) {
    await promisify((done) => request.session.reload(done))();
    request.session.items.push('item');
    await promisify((done) => request.session.save(done))();
  }

  async reserve() {
    return (await locks.reserve('car:7', { owner: 'ann', ttlMs: 600_000 })).reservation;
  }

  async reserveWithFields() {
    const { key, owner, expiresAt, handle } = await this.reserve();
    return { key, owner, expiresAt, handle };
  }
}

const arrivals = new EventEmitter();
const lockSession = LockInterceptor(() => {
  arrivals.emit('request');
  return 'cart';
});
decorate(ShopController, 'count', Get('count'));
for (const name of ['add', 'addWithReload']) decorate(ShopController, name, Post(name), UseInterceptors(lockSession));
for (const name of ['count', 'add', 'addWithReload']) Req()(ShopController.prototype, name, 0);
for (const name of ['reserve', 'reserveWithFields']) {
  decorate(ShopController, name, Post(name), UseInterceptors(ClassSerializerInterceptor));
}
Controller()(ShopController);

const module = createModule({ imports: [LockModule.forRoot({ waitMs: Infinity })], controllers: [ShopController] });
const app = await NestFactory.create(module, { logger: false, forceCloseConnections: true });
app.use(session({ secret: 'test', resave: false, saveUninitialized: false }));
await app.listen(0, '127.0.0.1');
const url = await app.getUrl();
const locks = app.get(LockService);

/** Adds items with requests that have all loaded the session before the first one runs. Returns how many are stored. */
async function fillCart(route) {
  const [cookie] = (await fetch(`${url}/count`)).headers.get('set-cookie').split(';');
  const lock = await locks.acquire('cart');
  const add = async () => (await fetch(`${url}/${route}`, { method: 'POST', headers: { cookie } })).text();
  const responses = [];
  while (responses.length < ITEM_COUNT) {
    responses.push(add());
    await once(arrivals, 'request');
  }
  await lock.release();
  await Promise.all(responses);
  return (await fetch(`${url}/count`, { headers: { cookie } })).json();
}

const getStatus = async (route) => (await fetch(`${url}/${route}`, { method: 'POST' })).status;

const result =
  process.argv[2] === 'session'
    ? { withoutAdvice: await fillCart('add'), withAdvice: await fillCart('addWithReload') }
    : { withoutAdvice: await getStatus('reserve'), withAdvice: await getStatus('reserveWithFields') };
await app.close();
console.log(JSON.stringify(result));
