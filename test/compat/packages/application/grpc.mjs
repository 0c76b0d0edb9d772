// node grpc.mjs <port>: prints as JSON what a gRPC client sees of locked handlers.
import { once } from 'node:events';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { credentials, loadPackageDefinition, status } from '@grpc/grpc-js';
import { loadSync } from '@grpc/proto-loader';
import { Controller, UseInterceptors } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { GrpcMethod, GrpcStreamCall, GrpcStreamMethod, Payload, Transport } from '@nestjs/microservices';
import { Locked, LockInterceptor, LockModule, LockService } from 'nestjs-locked';
import { MemoryBackend } from 'nestjs-locked/memory';
import { concatMap, last, NEVER, Observable, of } from 'rxjs';
import { createModule, decorate } from './decorate.mjs';

const url = `127.0.0.1:${process.argv[2]}`;
const protoPath = 'bank.proto';
let balance = 0;
let lateRunCount = 0;

class Bank {
  async pay(money) {
    return money;
  }

  payInParts(money) {
    return of(money);
  }

  async paySlowly(money) {
    const lost = once(LockService.current().signal, 'abort');
    await locks.forceRelease('wallet', (await locks.inspect('wallet')).holders[0]);
    await lost;
    return money;
  }

  async payLater(money) {
    lateRunCount += 1;
    return money;
  }

  async watch() {
    return NEVER;
  }

  deposit(messages) {
    return messages.pipe(
      concatMap((money) => this.book(money)),
      last(),
    );
  }

  async book({ amount }) {
    return { amount: (balance += amount) };
  }

  upload() {}

  exchange() {}
}
Reflect.defineMetadata('design:returntype', Observable, Bank.prototype, 'payInParts');
decorate(Bank, 'pay', GrpcMethod(), Locked('wallet', { waitMs: 0 }));
decorate(Bank, 'payInParts', GrpcMethod(), Locked('wallet', { waitMs: 0 }));
decorate(Bank, 'paySlowly', GrpcMethod(), Locked('wallet'));
decorate(Bank, 'payLater', GrpcMethod(), UseInterceptors(LockInterceptor('wallet')));
// With a parameter decorator, the call is not among the arguments of the handler.
Payload()(Bank.prototype, 'watch', 0);
decorate(Bank, 'watch', GrpcMethod(), Locked('wallet'));
decorate(Bank, 'deposit', GrpcStreamMethod());
decorate(Bank, 'book', Locked('wallet'));
// The startup cannot know whether these interceptors lock their handlers.
const conditionalLock = UseInterceptors(LockInterceptor('wallet', { when: () => true }));
for (const name of ['upload', 'exchange']) decorate(Bank, name, GrpcStreamCall(), conditionalLock);
Controller()(Bank);

const errors = [];
const backend = new MemoryBackend();
const app = await NestFactory.createMicroservice(
  createModule({ imports: [LockModule.forRoot({ backend })], controllers: [Bank] }),
  {
    transport: Transport.GRPC,
    options: { package: 'bank', protoPath, url },
    logger: { log() {}, warn() {}, error: (error) => errors.push(String(error?.message ?? error)) },
  },
);
await app.listen();
const locks = app.get(LockService);
const client = new (loadPackageDefinition(loadSync(protoPath)).bank.Bank)(url, credentials.createInsecure());

async function waitForWaiters(count) {
  const deadline = Date.now() + 120_000;
  while ((await locks.inspect('wallet')).waiters.length !== count && Date.now() < deadline) await nextTurn();
}

const ignore = () => undefined;
const getStatus = (call) =>
  new Promise((resolve) => call.on('error', ignore).on('status', ({ code }) => resolve(status[code])));
const money = { amount: 1 };
const statuses = { free: await getStatus(client.pay(money, ignore)) };

const lock = await locks.acquire('wallet');
statuses.busy = await getStatus(client.pay(money, ignore));
statuses.busyStream = await getStatus(client.payInParts(money).resume());
const canceled = client.payLater(money, ignore);
await waitForWaiters(1);
canceled.cancel();
await waitForWaiters(0);
const deposits = client.deposit(ignore);
for (let count = 0; count < 20; count += 1) deposits.write(money);
const deposited = getStatus(deposits.end());
await waitForWaiters(1);
await lock.release();
statuses.deposits = await deposited;

const blocker = await locks.acquire('wallet');
const watching = client.watch(money).on('error', ignore);
await waitForWaiters(1);
watching.cancel();
// The server has seen the cancellation when it has answered later calls on the same connection.
for (let count = 0; count < 2; count += 1) await getStatus(client.pay(money, ignore));
await blocker.release();
statuses.afterCanceledStream = await getStatus(client.pay(money, ignore));
const errorsAfterCancel = [...errors];

statuses.lost = await getStatus(client.paySlowly(money, ignore));
statuses.refused = [await getStatus(client.upload(ignore).end()), await getStatus(client.exchange().resume().end())];
await locks.close();
statuses.unavailable = await getStatus(client.pay(money, ignore));
client.close();
await app.close();
console.log(JSON.stringify({ statuses, balance, lateRunCount, errorsAfterCancel, lastError: errors.at(-1) }));
