import { type INestApplicationContext, type Type } from '@nestjs/common';
import { CommandBus, CommandHandler, CqrsModule, EventBus, EventsHandler } from '@nestjs/cqrs';
import { QueryBus, QueryHandler, UnhandledExceptionBus } from '@nestjs/cqrs';
import { type Variant, type EntryPoint } from '../variant.js';
import { type made, Worker } from '../workload.js';
import { compileApp, captureOutcome } from './application.js';

class Work {
  constructor(readonly item: number) {}
}

const getItem = ({ item }: Work): string => `item:${item}`;

function createExecutor(variant: Variant, handler: ClassDecorator): Type {
  @handler
  class WorkHandler extends Worker {
    @variant.locked(getItem)
    async execute(_work: Work): Promise<typeof made> {
      return this.work();
    }
  }
  return WorkHandler;
}

function createListener(variant: Variant): Type {
  @EventsHandler(Work, variant.options)
  class WorkHandler extends Worker {
    @variant.locked(getItem)
    async handle(_work: Work): Promise<void> {
      await this.work();
    }
  }
  return WorkHandler;
}

function entryPoint(
  method: string,
  createHandler: (variant: Variant) => Type,
  call: (app: INestApplicationContext) => unknown,
): EntryPoint {
  return {
    // The buses create a context for each command, without the strategy for durable providers.
    workers: { durable: 2 },
    open: async (variant, appContext) => {
      const handler = createHandler(variant);
      const module = await compileApp(appContext, { imports: [CqrsModule.forRoot()], providers: [handler] });
      const app = await module.createNestApplication().init();
      app.get(UnhandledExceptionBus).subscribe(({ exception }) => appContext.log.error(exception));
      return { app, handler: [handler, method], call: async () => call(app), close: () => app.close() };
    },
  };
}

export const cqrsEntryPoints = {
  'CQRS command handler': entryPoint(
    'execute',
    (variant) => createExecutor(variant, CommandHandler(Work, variant.options)),
    (app) => captureOutcome(() => app.get(CommandBus).execute(new Work(7))),
  ),
  'CQRS query handler': entryPoint(
    'execute',
    (variant) => createExecutor(variant, QueryHandler(Work, variant.options)),
    (app) => captureOutcome(() => app.get(QueryBus).execute(new Work(7))),
  ),
  'CQRS event handler': entryPoint('handle', createListener, (app) => void app.get(EventBus).publish(new Work(7))),
};
