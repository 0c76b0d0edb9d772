import { once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { type INestApplication, Injectable, type Type, UseFilters, type WebSocketAdapter } from '@nestjs/common';
import { IoAdapter } from '@nestjs/platform-socket.io';
import { WsAdapter } from '@nestjs/platform-ws';
import { MessageBody, SubscribeMessage, WebSocketGateway, WsException } from '@nestjs/websockets';
import { io } from 'socket.io-client';
import { WebSocket } from 'ws';
import { LockErrorFilter } from 'nestjs-locked';
import { closeApp } from '../../../applications/apps.js';
import { type Variant, type EntryPoint, CallerGuard, UNAUTHORIZED_CALLER } from '../variant.js';
import { type made, Worker } from '../workload.js';
import { compileApp } from './application.js';

interface Order {
  readonly item: number;
  readonly by: string;
}

const getItem = ({ item }: Order): string => `item:${item}`;

function createGateway(variant: Variant): Type {
  @Injectable(variant.options)
  @WebSocketGateway()
  @UseFilters(LockErrorFilter)
  class Items extends Worker {
    @variant.locked(getItem, SubscribeMessage('work'), CallerGuard)
    async handle(@MessageBody() _order: Order): Promise<{ event: string; data: typeof made }> {
      return { event: 'made', data: await this.work() };
    }
  }
  return Items;
}

/** Connects, sends an order, and resolves with the first event that comes back. */
type Send = (port: number, order: Order) => Promise<unknown>;

function entryPoint(createAdapter: (app: INestApplication) => WebSocketAdapter, send: Send): EntryPoint {
  return {
    failure: () => new WsException('mine'),
    open: async (variant, appContext) => {
      const gateway = createGateway(variant);
      const module = await compileApp(appContext, { providers: [gateway] });
      const app = module.createNestApplication({ forceCloseConnections: true });
      app.useWebSocketAdapter(createAdapter(app));
      await app.listen(0, '127.0.0.1');
      const port = Number(new URL(await app.getUrl()).port);
      return {
        app,
        handler: [gateway, 'handle'],
        call: () => send(port, { item: 7, by: 'friend' }),
        callUnauthorized: () => send(port, { item: 7, by: UNAUTHORIZED_CALLER }),
        close: () => closeApp(app),
      };
    },
  };
}

async function sendByWs(port: number, order: Order): Promise<unknown> {
  const socket = new WebSocket(`ws://127.0.0.1:${port}`);
  const signal = AbortSignal.timeout(20_000);
  try {
    await once(socket, 'open', { signal });
    socket.send(JSON.stringify({ event: 'work', data: order }));
    const [message] = (await once(socket, 'message', { signal })) as [Buffer];
    return JSON.parse(message.toString()) as unknown;
  } finally {
    socket.close();
  }
}

async function sendBySocketIo(port: number, order: Order): Promise<unknown> {
  const socket = io(`http://127.0.0.1:${port}`, { transports: ['websocket'], forceNew: true, reconnection: false });
  const answered = new Promise((resolve, reject) => {
    socket.on('connect_error', reject);
    socket.onAny((event: string, data: unknown) => resolve({ event, data }));
  });
  try {
    socket.emit('work', order);
    return await Promise.race([answered, sleep(20_000, 'no answer', { ref: false })]);
  } finally {
    socket.close();
  }
}

export const gatewayEntryPoints = {
  'gateway on ws': entryPoint((app) => new WsAdapter(app), sendByWs),
  'gateway on socket.io': entryPoint((app) => new IoAdapter(app), sendBySocketIo),
};
