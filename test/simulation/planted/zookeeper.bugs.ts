import { type ClaimStatus } from '../../../lib/core/contract/lock-backend.interface.js';
import { ZooKeeperClaim } from '../../../lib/backends/zookeeper/zookeeper-claim.js';
import { ZooKeeperNode } from '../../../lib/backends/zookeeper/zookeeper-node.js';
import { type Queue, parseClaimName } from '../../../lib/backends/zookeeper/node-names.js';
import { createZooKeeperEvictionsFamily, createZooKeeperFamily } from '../families/zookeeper.family.js';
import { type PlantedBug, replaceMethod } from './planted-bug.js';

const family = createZooKeeperFamily();

/** Bugs in how the backend uses sessions, nodes and watches. */
export const zooKeeperBugs: readonly PlantedBug[] = [
  {
    name: 'ZooKeeper: sequences are the numbers of the nodes, which start again after an empty queue was removed',
    caughtBy: 'token order',
    family,
    plant: () =>
      replaceMethod(ZooKeeperNode.prototype, 'enqueue', (original) => {
        return async function (this: never, ...args: never[]) {
          const joined = (await original.call(this, ...args)) as { readonly name: string } | undefined;
          return joined && { ...joined, sequence: BigInt(parseClaimName(joined.name)!.number) };
        };
      }),
  },
  {
    name: 'ZooKeeper: a claim uses its node of a session that has ended',
    caughtBy: 'mutual exclusion',
    firstSeed: 2_631,
    family,
    plant: () =>
      replaceMethod(ZooKeeperNode.prototype, 'resolveExistence', (original) => {
        return async function (this: never) {
          await original.call(this);
          const node = exposePrivate<PrivateNode>(this);
          node.createdName ??= (await node.readQueue((client) => client.sync())).find(
            ({ id }) => id === node.spec.id,
          )?.name;
        };
      }),
  },
  {
    name: 'ZooKeeper: an evicted waiter is granted the key, because no claim is ahead of a node that is gone',
    caughtBy: 'mutual exclusion',
    family: createZooKeeperEvictionsFamily(),
    plant: () =>
      replaceMethod(ZooKeeperNode.prototype, 'enqueue', (original) => {
        return async function (this: never, ...args: never[]) {
          const position = await original.call(this, ...args);
          const { createdName: name, creationZxid: sequence = 0n } = exposePrivate<PrivateNode>(this);
          return position ?? { name, sequence, queue: [], ahead: -1 };
        };
      }),
  },
  {
    name: 'ZooKeeper: a claim counts as granted when it is notified',
    caughtBy: 'mutual exclusion',
    family,
    plant: () =>
      replaceMethod(ZooKeeperClaim.prototype, 'watch', (original) => {
        return function (this: never, notify: (status?: ClaimStatus) => void) {
          const granted = (): void => {
            const { creationZxid: sequence, session } = exposePrivate<PrivateClaim>(this).node ?? {};
            notify(sequence === undefined ? undefined : { held: true, sequence, leaseMs: session!.leaseMs });
          };
          return original.call(this, granted as never);
        };
      }),
  },
  {
    name: 'ZooKeeper: a renewal succeeds although the session has ended',
    caughtBy: 'mutual exclusion',
    firstSeed: 746,
    family,
    plant: () =>
      replaceMethod(ZooKeeperClaim.prototype, 'renew', (original) => {
        return async function (this: never, ...given) {
          await (original.apply(this, given) as Promise<unknown>).catch(() => undefined);
          return 'renewed';
        };
      }),
  },
];

// Private members of the backend.

interface PrivateNode {
  readonly spec: { readonly id: string };
  isExistenceUnknown: boolean;
  createdName: string | undefined;
  readonly creationZxid: bigint | undefined;
  readQueue(barrier: (client: { sync(): unknown }) => unknown): Promise<Queue>;
}

interface PrivateClaim {
  readonly node:
    { readonly creationZxid: bigint | undefined; readonly session: { readonly leaseMs: number } } | undefined;
}

function exposePrivate<T>(thing: unknown): T {
  return thing as T;
}
