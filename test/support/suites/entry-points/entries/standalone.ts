import { Injectable, Module, type Type } from '@nestjs/common';
import { ContextIdFactory, NestFactory } from '@nestjs/core';
import { LockModule } from 'nestjs-locked';
import { type Variant, type EntryPoint } from '../variant.js';
import { type made, Worker, Workload } from '../workload.js';
import { captureOutcome } from './application.js';

interface Handler {
  handle(item: number): Promise<typeof made>;
}

const getItem = (item: number): string => `item:${item}`;

function createProvider(variant: Variant): Type<Handler> {
  @Injectable(variant.options)
  class Items extends Worker implements Handler {
    @variant.locked(getItem)
    async handle(_item: number): Promise<typeof made> {
      return this.work();
    }
  }
  return Items;
}

export const standaloneEntryPoints: { 'standalone application': EntryPoint } = {
  'standalone application': {
    scopes: ['singleton', 'REQUEST', 'TRANSIENT', 'durable'],
    open: async (variant, { workload, log, locks = {} }) => {
      const provider = createProvider(variant);
      @Module({
        imports: [LockModule.forRoot(locks)],
        providers: [provider, { provide: Workload, useValue: workload }],
      })
      class Standalone {}
      const app = await NestFactory.createApplicationContext(Standalone, { logger: log });
      const built = async (): Promise<Handler> =>
        variant.scope === 'singleton' ? app.get(provider) : app.resolve(provider, ContextIdFactory.getByRequest({}));
      return {
        app,
        handler: [provider, 'handle'],
        call: () => captureOutcome(async () => (await built()).handle(7)),
        close: () => app.close(),
      };
    },
  },
};
