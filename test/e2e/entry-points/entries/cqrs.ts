import { type INestApplicationContext, type Type } from '@nestjs/common';
import { CommandBus, CommandHandler, CqrsModule, EventBus, EventsHandler } from '@nestjs/cqrs';
import { QueryBus, QueryHandler, UnhandledExceptionBus } from '@nestjs/cqrs';
import { type Cell, type EntryPoint } from '../cell.js';
import { type made, Worker } from '../workshop.js';
import { compile, outcome } from './application.js';

class Work {
  constructor(readonly item: number) {}
}

const itemOf = ({ item }: Work): string => `item:${item}`;

function executorOf(cell: Cell, handler: ClassDecorator): Type {
  @handler
  class WorkHandler extends Worker {
    @cell.locked(itemOf)
    async execute(_work: Work): Promise<typeof made> {
      return this.work();
    }
  }
  return WorkHandler;
}

function listenerOf(cell: Cell): Type {
  @EventsHandler(Work, cell.options)
  class WorkHandler extends Worker {
    @cell.locked(itemOf)
    async handle(_work: Work): Promise<void> {
      await this.work();
    }
  }
  return WorkHandler;
}

function entryPoint(
  method: string,
  handlerOf: (cell: Cell) => Type,
  call: (app: INestApplicationContext) => unknown,
): EntryPoint {
  return {
    // The buses create a context for each command, without the strategy for durable providers.
    workers: { durable: 2 },
    open: async (cell, site) => {
      const handler = handlerOf(cell);
      const module = await compile(site, { imports: [CqrsModule.forRoot()], providers: [handler] });
      const app = await module.createNestApplication().init();
      app.get(UnhandledExceptionBus).subscribe(({ exception }) => site.log.error(exception));
      return { app, handler: [handler, method], call: async () => call(app), close: () => app.close() };
    },
  };
}

export const cqrsEntryPoints = {
  'CQRS command handler': entryPoint(
    'execute',
    (cell) => executorOf(cell, CommandHandler(Work, cell.options)),
    (app) => outcome(() => app.get(CommandBus).execute(new Work(7))),
  ),
  'CQRS query handler': entryPoint(
    'execute',
    (cell) => executorOf(cell, QueryHandler(Work, cell.options)),
    (app) => outcome(() => app.get(QueryBus).execute(new Work(7))),
  ),
  'CQRS event handler': entryPoint('handle', listenerOf, (app) => void app.get(EventBus).publish(new Work(7))),
};
