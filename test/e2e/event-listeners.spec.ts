import { beforeEach, describe, expect, it } from '@jest/globals';
import { Injectable } from '@nestjs/common';
import {
  CommandHandler,
  CqrsModule,
  EventBus,
  EventsHandler,
  type ICommand,
  type ICommandHandler,
  type IEvent,
  type IEventHandler,
  ofType,
  Saga,
} from '@nestjs/cqrs';
import { EventEmitter2, EventEmitterModule, OnEvent } from '@nestjs/event-emitter';
import { OnQueueCompleted } from '@nestjs/bull';
import { OnQueueEvent, OnWorkerEvent } from '@nestjs/bullmq';
import { Test } from '@nestjs/testing';
import { WebSocketGateway } from '@nestjs/websockets';
import { map, type Observable } from 'rxjs';
import { Locked, LockModule, WithoutOverlapping } from 'nestjs-locked';
import { captureError, flushEventLoop, startApp, until } from '../support/applications/apps.js';

const done: string[] = [];

@Injectable()
class Orders {
  constructor(private readonly events: EventEmitter2) {}

  @Locked((id: string) => `order:${id}`)
  async pay(id: string): Promise<void> {
    this.events.emit('order.paid', id);
    await flushEventLoop();
    done.push('paid');
  }

  @Locked((id: string) => `order:${id}`)
  async cancel(id: string): Promise<void> {
    await this.events.emitAsync('order.cancelled', id);
    done.push('cancelled');
  }
}

@Injectable()
class Listeners {
  @OnEvent('order.paid')
  // An option that is undefined counts as not set.
  @Locked((id: string) => `order:${id}`, { reentrant: undefined })
  async write(_id: string): Promise<void> {
    done.push('invoice');
  }

  @OnEvent('order.cancelled')
  @Locked((id: string) => `order:${id}`, { reentrant: true })
  async refund(_id: string): Promise<void> {
    done.push('refund');
  }
}

class Paid {
  constructor(readonly id: string) {}
}

@Injectable()
class Payments {
  constructor(private readonly events: EventBus) {}

  @Locked((id: string) => `order:${id}`)
  async pay(id: string): Promise<void> {
    this.events.publish(new Paid(id));
    await flushEventLoop();
    done.push('paid');
  }

  @Locked((id: string) => `order:${id}`)
  async refund(_id: string): Promise<void> {
    done.push('refund');
  }
}

@EventsHandler(Paid)
class PaidHandler implements IEventHandler<Paid> {
  @Locked(({ id }: Paid) => `order:${id}`)
  async handle(_paid: Paid): Promise<void> {
    done.push('invoice');
  }
}

class Invoice extends Paid {}

@CommandHandler(Invoice)
class InvoiceHandler implements ICommandHandler<Invoice> {
  @Locked(({ id }: Invoice) => `order:${id}`)
  async execute(_invoice: Invoice): Promise<void> {
    done.push('invoice');
  }
}

@Injectable()
class Sagas {
  @Saga()
  paid = (events: Observable<IEvent>): Observable<ICommand> =>
    events.pipe(
      ofType(Paid),
      map(({ id }) => new Invoice(id)),
    );
}

/** Its handler has no lock, and calls a method that has one. */
@EventsHandler(Paid)
class CancellingHandler implements IEventHandler<Paid> {
  constructor(private readonly payments: Payments) {}

  async handle({ id }: Paid): Promise<void> {
    await this.payments.refund(id);
  }
}

@Injectable()
class Workers {
  @OnWorkerEvent('completed')
  @Locked('rooms')
  async completed(): Promise<void> {}

  @Locked('rooms')
  @OnQueueEvent('failed')
  async failed(): Promise<void> {}

  @OnQueueCompleted()
  @WithoutOverlapping()
  async completedInBull(): Promise<void> {}

  /** This class is no gateway. */
  @Locked('rooms')
  async handleConnection(): Promise<void> {}
}

class Presence {
  @Locked('rooms')
  async handleDisconnect(): Promise<void> {}
}

@WebSocketGateway()
class Rooms extends Presence {
  @Locked('rooms')
  async afterInit(): Promise<void> {}

  @Locked('rooms')
  async handleConnection(): Promise<void> {}
}

beforeEach(() => void done.splice(0));

describe('an event listener that locks the key of the emitting method', () => {
  const imports = [EventEmitterModule.forRoot(), LockModule.forRoot()];

  it('acquires the lock after that method has ended', async () => {
    const app = await startApp({ imports, providers: [Orders, Listeners] });
    await app.get(Orders).pay('1');
    await until(() => done.length === 2);
    expect(done).toEqual(['paid', 'invoice']);
  });

  it.each([
    ['the handler of a CQRS event', [PaidHandler], 'invoice'],
    ['the command of a saga', [Sagas, InvoiceHandler], 'invoice'],
    ['a method that the handler of a CQRS event calls', [CancellingHandler], 'refund'],
  ])('so does %s', async (_name, listeners, last) => {
    const imports = [CqrsModule.forRoot(), LockModule.forRoot()];
    const app = await startApp({ imports, providers: [Payments, ...listeners] });
    await app.get(Payments).pay('1');
    await until(() => done.length === 2);
    expect(done).toEqual(['paid', last]);
  });

  it('runs under the lock of that method if it is reentrant and awaited', async () => {
    const app = await startApp({ imports, providers: [Orders, Listeners] });
    await app.get(Orders).cancel('1');
    expect(done).toEqual(['refund', 'cancelled']);
  });
});

it('a lock decorator on a gateway hook or on a queue listener fails the start, and names the safe form', async () => {
  const module = await Test.createTestingModule({
    imports: [LockModule.forRoot()],
    providers: [Workers, Rooms],
  }).compile();
  const error = await captureError(module.init());
  const problems = (error as Error).message.split('\n');
  expect(problems.map((problem) => problem.replace(/,.*/, ''))).toEqual([
    'Workers.completed is a queue listener',
    'Workers.failed is a queue listener',
    'Workers.completedInBull is a queue listener',
    'Rooms.afterInit is a gateway hook',
    'Rooms.handleConnection is a gateway hook',
    'Rooms.handleDisconnect is a gateway hook',
  ]);
  expect(problems[0]).toMatch(/separate method .* in a try block/);
});

it('an application starts with a mock in the place of the EventBus', async () => {
  const module = await Test.createTestingModule({ imports: [CqrsModule.forRoot(), LockModule.forRoot()] })
    .overrideProvider(EventBus)
    .useValue({ register: () => undefined, registerSagas: () => undefined })
    .compile();
  await module.init();
  await module.close();
});
