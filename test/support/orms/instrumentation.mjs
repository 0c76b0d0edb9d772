// With the variable OBSERVE, a suite runs with @nestjs/observe, which replaces each provider with a Proxy. If the value
// is "traced", each case runs inside a request, where the Proxy is also the `this` of its methods.
import { Controller, Get, Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';

const observe = process.env.OBSERVE ? (await import('./observe.mjs')).createOfflineObserve() : undefined;

export const instrument = observe?.instrument;

/** Returns what Nest injects for a provider. */
export const toInjected = (instance) => instrument?.instanceDecorator(instance) ?? instance;

export const runCase = process.env.OBSERVE === 'traced' ? await startTracedServer() : (run) => run();

async function startTracedServer() {
  let handle;
  class Cases {
    run() {
      return handle();
    }
  }
  Get()(Cases.prototype, 'run', Object.getOwnPropertyDescriptor(Cases.prototype, 'run'));
  Controller()(Cases);
  class AppModule {}
  Module({ imports: [observe.module], controllers: [Cases] })(AppModule);
  const app = await NestFactory.create(AppModule, { instrument, logger: false });
  await app.listen(0, '127.0.0.1');
  const url = await app.getUrl();
  return (run) =>
    new Promise((resolve, reject) => {
      handle = () => Promise.resolve().then(run).then(resolve, reject);
      fetch(url).catch(reject);
    });
}
