// One replica of a shop whose locks are not enforced. Answers each message with its calls and its events so far.
import 'reflect-metadata';
import type { Server } from 'node:http';
import { setTimeout as sleep } from 'node:timers/promises';
import { Controller, Get, Module, Param } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { Locked, type LockEvent, LockModule, LockService } from 'nestjs-locked';
import { LockDashboardModule } from 'nestjs-locked/dashboard';
import { type Address, openBackend } from '../../support/backend-address.js';

export interface Told {
  readonly url: string;
  /** As the methods have seen them. */
  readonly calls: { readonly key: string; readonly site: string; readonly from: number; readonly until: number }[];
  readonly events: (LockEvent & { readonly type: 'unenforced' })[];
}

const calls: Told['calls'] = [];
const events: Told['events'] = [];

async function work(site: string, id: string, ms: number): Promise<string> {
  const from = Date.now();
  await sleep(ms);
  calls.push({ key: `cart:${id}`, site, from, until: Date.now() });
  return `done ${id}`;
}

@Controller()
class Cart {
  @Get('pay/:id')
  @Locked((id: string) => `cart:${id}`, { waitMs: 30 })
  pay(@Param('id') id: string): Promise<string> {
    return work('Cart.pay', id, 40);
  }

  @Get('merge/:id')
  @Locked((id: string) => `cart:${id}`)
  merge(@Param('id') id: string): Promise<string> {
    return work('Cart.merge', id, 20);
  }

  @Get('observed/:id')
  @Locked((id: string) => `cart:${id}`)
  observed(@Param('id') id: string): Promise<string> {
    return sleep(5, id);
  }

  @Get('plain/:id')
  plain(@Param('id') id: string): Promise<string> {
    return sleep(5, id);
  }
}

const backend = await openBackend(JSON.parse(process.argv[2]!) as Address);

@Module({
  imports: [LockModule.forRoot({ backend, enforce: false }), LockDashboardModule.forRoot()],
  controllers: [Cart],
})
class AppModule {}

const app = await NestFactory.create(AppModule, { logger: ['error'] });
const server = (await app.listen(0, '127.0.0.1')) as Server;
// Otherwise it closes an idle connection after five seconds, and a request that is sent in that moment fails.
server.keepAliveTimeout = 0;
const url = await app.getUrl();
app
  .get(LockService)
  .subscribe((event) => event.type === 'unenforced' && event.site !== 'Cart.observed' && events.push(event));
process.on('message', () => process.send!({ url, calls, events } satisfies Told));
console.log('ready');
