import { type AddressInfo, type Server } from 'node:net';
import { Controller, type Type } from '@nestjs/common';
import { ClientRedis, ClientTCP, EventPattern, MessagePattern } from '@nestjs/microservices';
import { type MicroserviceOptions, Payload, RpcException, Transport } from '@nestjs/microservices';
import { lastValueFrom, timeout } from 'rxjs';
import { until } from '../../../support/apps.js';
import { type Cell, type Door, type EntryPoint, FriendsOnly, type Site, STRANGER } from '../cell.js';
import { type made, Worker } from '../workshop.js';
import { compile, outcome } from './application.js';

interface Order {
  readonly item: number;
  readonly by: string;
}

const order: Order = { item: 7, by: 'friend' };
const strangersOrder: Order = { item: 7, by: STRANGER };
const itemOf = ({ item }: Order): string => `item:${item}`;

function controllerOf(cell: Cell, Pattern: (pattern: string) => MethodDecorator): Type {
  @Controller(cell.options)
  class Items extends Worker {
    @cell.locked(itemOf, Pattern('work'), FriendsOnly)
    async handle(@Payload() _order: Order): Promise<typeof made> {
      return this.work();
    }
  }
  return Items;
}

type Client = ClientTCP | ClientRedis;

/** A transport: the options of a service, and a client for it. */
interface Wire {
  service(site: Site): MicroserviceOptions;
  client(site: Site, port: () => number): Client;
}

const host = '127.0.0.1';

const tcp: Wire = {
  service: () => ({ transport: Transport.TCP, options: { host, port: 0 } }),
  client: (_site, port) => new ClientTCP({ host, port: port() }),
};

const redis: Wire = {
  service: (site) => ({ transport: Transport.REDIS, options: addressOf(site) }),
  client: (site) => new ClientRedis(addressOf(site)),
};

function addressOf({ redis: url }: Site): { host: string; port: number } {
  const { hostname, port } = new URL(url);
  return { host: hostname, port: Number(port) };
}

async function open(controller: Type, wire: Wire, site: Site): Promise<Omit<Door, 'call'> & { client: Client }> {
  const app = (await compile(site, { controllers: [controller] })).createNestMicroservice(wire.service(site));
  await app.listen();
  const portOf = (): number => (app.unwrap<Server>().address() as AddressInfo).port;
  const client = wire.client(site, portOf);
  await client.connect();
  const close = async (): Promise<void> => {
    await client.close();
    await app.close();
  };
  return { app, handler: [controller, 'handle'], client, close };
}

const failure = (): Error => new RpcException('mine');

function messages(wire: Wire): EntryPoint {
  return {
    failure,
    open: async (cell, site) => {
      const { client, ...door } = await open(controllerOf(cell, MessagePattern), wire, site);
      const send = (payload: Order): Promise<unknown> =>
        outcome(() => lastValueFrom(client.send<unknown>('work', payload).pipe(timeout(20_000))));
      return { ...door, call: () => send(order), callAsStranger: () => send(strangersOrder) };
    },
  };
}

function events(wire: Wire): EntryPoint {
  return {
    failure,
    open: async (cell, site) => {
      const { client, ...door } = await open(
        controllerOf(cell, EventPattern as (pattern: string) => MethodDecorator),
        wire,
        site,
      );
      const emit = async (payload: Order): Promise<void> => {
        await lastValueFrom(client.emit<unknown>('work', payload).pipe(timeout(20_000)), { defaultValue: undefined });
      };
      return {
        ...door,
        // An event has no answer.
        call: () => emit(order),
        callAsStranger: async () => {
          await emit(strangersOrder);
          await until(() => site.log.errors.length > 0);
          return String(site.log.errors);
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
