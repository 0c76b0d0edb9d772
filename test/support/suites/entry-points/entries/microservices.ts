import { type AddressInfo, type Server } from 'node:net';
import { Controller, type Type } from '@nestjs/common';
import { ClientRedis, ClientTCP, EventPattern, MessagePattern } from '@nestjs/microservices';
import { type MicroserviceOptions, Payload, RpcException, Transport } from '@nestjs/microservices';
import { lastValueFrom, timeout } from 'rxjs';
import { until } from '../../../applications/apps.js';
import {
  type Variant,
  type RunningEntryPoint,
  type EntryPoint,
  CallerGuard,
  type AppContext,
  UNAUTHORIZED_CALLER,
} from '../variant.js';
import { type made, Worker } from '../workload.js';
import { compileApp, captureOutcome } from './application.js';

interface Order {
  readonly item: number;
  readonly by: string;
}

const order: Order = { item: 7, by: 'friend' };
const unauthorizedOrder: Order = { item: 7, by: UNAUTHORIZED_CALLER };
const getItem = ({ item }: Order): string => `item:${item}`;

function createController(variant: Variant, Pattern: (pattern: string) => MethodDecorator): Type {
  @Controller(variant.options)
  class Items extends Worker {
    @variant.locked(getItem, Pattern('work'), CallerGuard)
    async handle(@Payload() _order: Order): Promise<typeof made> {
      return this.work();
    }
  }
  return Items;
}

type Client = ClientTCP | ClientRedis;

/** A transport: the options of a service, and a client for it. */
interface TransportFixture {
  service(appContext: AppContext): MicroserviceOptions;
  client(appContext: AppContext, port: () => number): Client;
}

const host = '127.0.0.1';

const tcp: TransportFixture = {
  service: () => ({ transport: Transport.TCP, options: { host, port: 0 } }),
  client: (_site, port) => new ClientTCP({ host, port: port() }),
};

const redis: TransportFixture = {
  service: (appContext) => ({ transport: Transport.REDIS, options: getAddress(appContext) }),
  client: (appContext) => new ClientRedis(getAddress(appContext)),
};

function getAddress({ redis: url }: AppContext): { host: string; port: number } {
  const { hostname, port } = new URL(url);
  return { host: hostname, port: Number(port) };
}

async function open(
  controller: Type,
  wire: TransportFixture,
  appContext: AppContext,
): Promise<Omit<RunningEntryPoint, 'call'> & { client: Client }> {
  const app = (await compileApp(appContext, { controllers: [controller] })).createNestMicroservice(
    wire.service(appContext),
  );
  await app.listen();
  const getPort = (): number => (app.unwrap<Server>().address() as AddressInfo).port;
  const client = wire.client(appContext, getPort);
  await client.connect();
  const close = async (): Promise<void> => {
    await client.close();
    await app.close();
  };
  return { app, handler: [controller, 'handle'], client, close };
}

const failure = (): Error => new RpcException('mine');

function messages(wire: TransportFixture): EntryPoint {
  return {
    failure,
    open: async (variant, appContext) => {
      const { client, ...running } = await open(createController(variant, MessagePattern), wire, appContext);
      const send = (payload: Order): Promise<unknown> =>
        captureOutcome(() => lastValueFrom(client.send<unknown>('work', payload).pipe(timeout(20_000))));
      return { ...running, call: () => send(order), callUnauthorized: () => send(unauthorizedOrder) };
    },
  };
}

function events(wire: TransportFixture): EntryPoint {
  return {
    failure,
    open: async (variant, appContext) => {
      const { client, ...running } = await open(
        createController(variant, EventPattern as (pattern: string) => MethodDecorator),
        wire,
        appContext,
      );
      const emit = async (payload: Order): Promise<void> => {
        await lastValueFrom(client.emit<unknown>('work', payload).pipe(timeout(20_000)), { defaultValue: undefined });
      };
      return {
        ...running,
        // An event has no answer.
        call: () => emit(order),
        callUnauthorized: async () => {
          await emit(unauthorizedOrder);
          await until(() => appContext.log.errors.length > 0);
          return String(appContext.log.errors);
        },
      };
    },
  };
}

export const tcpEntryPoints = {
  'message over TCP': messages(tcp),
  'event over TCP': events(tcp),
};

export const redisEntryPoints = {
  'message over Redis': messages(redis),
  'event over Redis': events(redis),
};
