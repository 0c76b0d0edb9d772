import 'reflect-metadata';
import assert from 'node:assert/strict';
import { createObserveModule } from '@nestjs/observe';

/** Returns the module and the option `instrument` that `nest new` sets up, without the worker that sends the data. */
export function createOfflineObserve() {
  const { ObserveModule, ObserveInstrument } = createObserveModule();
  const providers = Reflect.getMetadata('providers', ObserveModule);
  const others = providers.filter(({ name }) => name !== 'ObserveAgentWorker');
  assert.equal(others.length, providers.length - 1, 'the worker of @nestjs/observe has another name');
  Reflect.defineMetadata('providers', others, ObserveModule);
  const module = ObserveModule.forRoot({ appKey: 'key', appSecret: 'secret', serviceId: 'tests' });
  return { module, instrument: ObserveInstrument };
}
