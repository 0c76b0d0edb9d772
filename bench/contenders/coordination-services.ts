import { once } from 'node:events';
import { Agent, type IncomingMessage, request } from 'node:http';
import { json } from 'node:stream/consumers';
import { type Open, toRun, WAIT_TIMEOUT_MS } from './contender.js';
import { loadPeer } from './load-peer.js';

/** The part of the package `zookeeper` that the recipe uses. The message of an error begins with its code. */
interface ZooKeeperDriver {
  init(options: object): void;
  once(event: 'connect', listener: () => void): void;
  create(path: string, data: string, flags: number): Promise<string>;
  get_children(path: string, watch: boolean): Promise<string[]>;
  w_get(path: string, onChange: () => void): Promise<unknown>;
  exists(path: string, watch: boolean): Promise<unknown>;
  delete_(path: string, version: number): Promise<unknown>;
}

const [EPHEMERAL_SEQUENTIAL, CONTAINER] = [3, 4];
const [NO_NODE, NODE_EXISTS] = [-101, -110];

/** The locks that the makers of ZooKeeper and etcd recommend. Neither has a lease that its holder could rely on. */
export const coordinationServices = {
  /** The lock of "ZooKeeper Recipes and Solutions", with a container for each key as in Apache Curator. */
  async onZooKeeper(url) {
    const client = await connectZooKeeper(url);
    const createNode = (queue: string): Promise<string> => client.create(`${queue}/lock-`, '', EPHEMERAL_SEQUENTIAL);
    const join = async (queue: string): Promise<string> => {
      const path = await createNode(queue).catch(ignore(NO_NODE));
      if (path !== undefined) return path;
      await client.create(queue, '', CONTAINER).catch(ignore(NODE_EXISTS));
      return join(queue);
    };
    return toRun(async (key) => {
      const queue = `/${key}`;
      const path = await join(queue);
      for (;;) {
        const paths = (await client.get_children(queue, false)).toSorted().map((name) => `${queue}/${name}`);
        const previous = paths[paths.indexOf(path) - 1];
        // oxlint-disable-next-line no-underscore-dangle -- the driver's name
        if (previous === undefined) return () => client.delete_(path, -1);
        await new Promise<void>((resolve) => void client.w_get(previous, resolve).catch(() => resolve()));
      }
    });
  },

  /** The lock service, through the JSON gateway, which nestjs-locked also uses. */
  async onEtcd(url) {
    const post = connectEtcd(url);
    const { ID: lease } = await post<{ ID: string }>('/v3/lease/grant', { TTL: 3_600 });
    return toRun(async (key) => {
      const lock = await post<{ key: string }>('/v3/lock/lock', { name: Buffer.from(key).toString('base64'), lease });
      return () => post('/v3/lock/unlock', { key: lock.key });
    });
  },
} satisfies Record<string, Open>;

export async function connectZooKeeper(url: string): Promise<ZooKeeperDriver> {
  const client = new (loadPeer<new () => ZooKeeperDriver>('zookeeper'))();
  const connected = new Promise<void>((resolve) => client.once('connect', resolve));
  const limits = { timeout: WAIT_TIMEOUT_MS, response_counter_limit: 2 ** 31 - 1 };
  client.init({ connect: new URL(url).host, debug_level: 0, host_order_deterministic: false, ...limits });
  await connected;
  return client;
}

/** Returns a function that calls the JSON gateway. */
export function connectEtcd(url: string): <Response>(path: string, body: object) => Promise<Response> {
  const agent = new Agent({ keepAlive: true });
  return async <Response>(path: string, body: object) => {
    const sent = request(new URL(path, url), { method: 'POST', agent }).end(JSON.stringify(body));
    const [response] = (await once(sent, 'response')) as [IncomingMessage];
    const result = await json(response);
    if (response.statusCode !== 200) throw new Error(`etcd has refused ${path}: ${JSON.stringify(result)}`);
    return result as Response;
  };
}

function ignore(expectedCode: number): (error: Error) => undefined {
  return (error) => {
    if (Number.parseInt(error.message) !== expectedCode) throw error;
    return undefined;
  };
}
