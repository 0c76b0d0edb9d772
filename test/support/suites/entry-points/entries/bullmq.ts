import { BullModule, getQueueToken, Processor, WorkerHost } from '@nestjs/bullmq';
import { Inject, type Type } from '@nestjs/common';
import { type Job, type Queue, QueueEvents } from 'bullmq';
import { type Variant, type EntryPoint } from '../variant.js';
import { type made, Workload } from '../workload.js';
import { compileApp, captureOutcome } from './application.js';

const QUEUE = 'items';

type Work = Job<{ readonly item: number }>;

const getItem = ({ data: { item } }: Work): string => `item:${item}`;

function createProcessor(variant: Variant): Type {
  @Processor({ name: QUEUE, ...variant.options }, { concurrency: 2 })
  class Items extends WorkerHost {
    @Inject(Workload) readonly workload!: Workload;

    @variant.locked(getItem)
    override async process(_job: Work): Promise<typeof made> {
      this.workload.recordCall(this);
      return this.workload.work();
    }
  }
  return Items;
}

export const bullmqEntryPoints: { 'BullMQ processor': EntryPoint } = {
  'BullMQ processor': {
    open: async (variant, appContext) => {
      const processor = createProcessor(variant);
      const { hostname: host, port } = new URL(appContext.redis);
      const connection = { host, port: Number(port) };
      const module = await compileApp(appContext, {
        imports: [BullModule.forRoot({ connection }), BullModule.registerQueue({ name: QUEUE })],
        providers: [processor],
      });
      const app = await module.createNestApplication().init();
      const queue = app.get<Queue>(getQueueToken(QUEUE));
      // It reads the events from the beginning, so that it misses none if it starts to read late.
      const events = new QueueEvents(QUEUE, { connection, lastEventId: '0-0' });
      await events.waitUntilReady();
      return {
        app,
        handler: [processor, 'process'],
        call: () =>
          captureOutcome(async () => (await queue.add('work', { item: 7 })).waitUntilFinished(events, 20_000)),
        close: async () => {
          await events.close();
          await app.close();
        },
      };
    },
  },
};
