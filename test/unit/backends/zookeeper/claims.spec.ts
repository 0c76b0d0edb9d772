import { afterEach, beforeEach, describe, expect, it, jest } from '@jest/globals';
import { ZooKeeperClient } from '../../../../lib/backends/zookeeper/zookeeper-client.js';
import type { BackendClaim } from '../../../../lib/entries/backend.js';
import type { ZooKeeperBackend } from '../../../../lib/entries/zookeeper.js';
import { LockConfigError } from '../../../../lib/errors/lock-config.error.js';
import { Host, SESSION_MS, VirtualZooKeeper } from './virtual-zookeeper.js';

const LEASE = SESSION_MS / 2;
const [LEADER, FOLLOWER, OTHER_FOLLOWER] = [0, 1, 2];
const enqueue = { enqueue: true };
const lastTry = { enqueue: false };
const connectionLoss = new Error('connection loss');

let zooKeeper: VirtualZooKeeper;
beforeEach(() => {
  zooKeeper = new VirtualZooKeeper();
});
afterEach(async () => {
  jest.restoreAllMocks();
  await zooKeeper.stop();
});

function connect(host = new Host([LEADER])): ZooKeeperBackend {
  return zooKeeper.connect(host);
}

function createClaim(id: string, backend = connect(), key = 'k'): BackendClaim {
  return backend.claim({ key, id, maxHolders: 1, leaseMs: LEASE });
}

async function join(id: string, backend?: ZooKeeperBackend, key?: string): Promise<BackendClaim> {
  const claim = createClaim(id, backend, key);
  await claim.attempt(enqueue);
  return claim;
}

/** Returns the ids of the nodes in the queue of the key `k`, when the leader has applied all changes. */
async function readQueue(): Promise<string[]> {
  await zooKeeper.sleep(20);
  return zooKeeper.getClaimNodes('k').map((name) => name.split(',')[0]!);
}

/** Resolves at the next notification of a claim. */
function nextNotification(claim: BackendClaim): Promise<unknown> {
  return new Promise((resolve) => claim.watch!(resolve));
}

describe('a claim on ZooKeeper', () => {
  it('keeps its place while it waits, and leaves it with its last attempt', async () => {
    await join('holder');
    const waiter = await join('waiter');
    expect(await readQueue()).toEqual(['holder', 'waiter']);
    expect(await waiter.attempt(lastTry)).toMatchObject({ held: false, ahead: 1 });
    expect([await waiter.withdraw(), await readQueue()]).toEqual([false, ['holder']]);
  });

  it('of a silent process is gone after the time that inspect shows', async () => {
    const host = new Host([FOLLOWER]);
    await join('holder', connect(host));
    const [holder] = await connect().inspect('k');
    host.servers = [];
    await zooKeeper.sleep(holder?.leaseLeftMs ?? 0);
    expect(await readQueue()).toEqual([]);
  });

  it('names the servers if it cannot connect', async () => {
    zooKeeper.isCut = true;
    await expect(join('holder')).rejects.toThrow('no connection to ZooKeeper at server-0:2181,server-1:2181,');
  });

  it('is found again by its id while it is in the queue, and is forgotten afterwards', async () => {
    const backend = connect();
    const holder = await join('holder', backend);
    expect(createClaim('holder', backend)).toBe(holder);
    await holder.withdraw();
    expect(createClaim('holder', backend)).not.toBe(holder);
  });

  it('is not renewed unless it holds the key', async () => {
    const [holder, waiter] = [await join('holder'), await join('waiter')];
    expect(await waiter.renew(LEASE)).toBe('lost');
    await holder.withdraw();
    expect(await holder.renew(LEASE)).toBe('lost');
  });

  it('leaves the queue at the time that its last renewal names, although its session stays open', async () => {
    const holder = await join('holder');
    await holder.renew(500);
    await zooKeeper.sleep(400);
    expect(await readQueue()).toEqual(['holder']);
    await zooKeeper.sleep(100);
    expect(await readQueue()).toEqual([]);
  });
});

describe('an evicted claim on ZooKeeper', () => {
  it('is notified if it holds the key and has been renewed', async () => {
    const holder = await join('holder');
    await holder.renew(LEASE);
    await Promise.all([nextNotification(holder), connect().evict('k', 'holder')]);
    expect([await holder.renew(LEASE), await holder.renew(LEASE)]).toEqual(['evicted', 'evicted']);
  });

  it('learns it from its withdrawal if it has not been renewed', async () => {
    const holder = await join('holder');
    await connect().evict('k', 'holder');
    expect(await holder.withdraw()).toBe('evicted');
  });

  it('is notified while it waits, is never granted the key, and does not join again', async () => {
    await join('holder');
    const waiter = await join('waiter');
    const notified = nextNotification(waiter);
    await connect().evict('k', 'waiter');
    await notified;
    await expect(waiter.attempt(enqueue)).rejects.toMatchObject({ code: 'LOCK_LOST', reason: 'forced' });
    expect([await waiter.renew(LEASE), await waiter.withdraw()]).toEqual(['evicted', 'evicted']);
    expect(await readQueue()).toEqual(['holder']);
  });

  it('is not granted the key if its node is deleted between its two reads', async () => {
    const [backend, operator] = [connect(), connect()];
    await (await join('earlier', operator)).withdraw();
    const { read } = ZooKeeperClient.prototype;
    // The queue has had other changes, so the claim reads its node to learn its sequence.
    jest.spyOn(ZooKeeperClient.prototype, 'read').mockImplementationOnce(async function (this: ZooKeeperClient, path) {
      await operator.evict('k', 'new');
      return read.call(this, path);
    });
    await expect(createClaim('new', backend).attempt(enqueue)).rejects.toMatchObject({ reason: 'forced' });
  });

  it('learns it although its queue has been deleted, too', async () => {
    const holder = await join('holder');
    const operator = connect();
    await operator.evict('k', 'holder');
    await (await join('next', operator)).withdraw();
    await operator.close();
    expect(zooKeeper.queues.has('k')).toBe(false);
    await expect(holder.attempt(enqueue)).rejects.toMatchObject({ reason: 'forced' });
  });
});

describe('a waiter on a follower that lags', () => {
  function lag(): void {
    zooKeeper.ensemble.delay(zooKeeper.ensemble.members[FOLLOWER]!, 200, 1_000);
  }

  it('is granted the key by an attempt after the release has returned', async () => {
    const holder = await join('holder');
    const waiter = await join('waiter', connect(new Host([FOLLOWER])));
    lag();
    await holder.withdraw();
    expect(await waiter.attempt(enqueue)).toMatchObject({ held: true });
  });

  it('is not refused by its last attempt after a notification about an earlier release', async () => {
    const [holder, ahead] = [await join('holder'), await join('ahead')];
    const waiter = await join('waiter', connect(new Host([FOLLOWER])));
    await Promise.all([nextNotification(waiter), ahead.withdraw()]);
    lag();
    await holder.withdraw();
    expect(await waiter.attempt(lastTry)).toMatchObject({ held: true });
  });

  it('does not wait for the leader after the notification of its turn', async () => {
    const holder = await join('holder');
    const waiter = await join('waiter', connect(new Host([FOLLOWER])));
    await Promise.all([nextNotification(waiter), holder.withdraw()]);
    lag();
    const startedAt = zooKeeper.now;
    expect(await waiter.attempt(enqueue)).toMatchObject({ held: true });
    expect(zooKeeper.now - startedAt).toBeLessThan(200);
  });
});

describe('a claim whose node was created without a response', () => {
  async function failToJoin(backend?: ZooKeeperBackend): Promise<BackendClaim> {
    await (await join('earlier')).withdraw();
    const claim = createClaim('unsure', backend);
    const { createEphemeral } = ZooKeeperClient.prototype;
    jest.spyOn(ZooKeeperClient.prototype, 'createEphemeral').mockImplementationOnce(async function (
      this: ZooKeeperClient,
      ...request
    ) {
      await createEphemeral.apply(this, request);
      throw connectionLoss;
    });
    await expect(claim.attempt(enqueue)).rejects.toBe(connectionLoss);
    return claim;
  }

  it('keeps the place of that node, and takes no other node of its session', async () => {
    const backend = connect();
    const claim = await failToJoin(backend);
    await join('behind', backend);
    const [entry] = await backend.inspect('k');
    expect(await claim.attempt(enqueue)).toMatchObject({ held: true, sequence: entry?.sequence });
    expect(await readQueue()).toEqual(['unsure', 'behind']);
  });

  it('deletes that node when it is withdrawn', async () => {
    const claim = await failToJoin();
    expect([await claim.withdraw(), await readQueue()]).toEqual([true, []]);
  });

  it('does not take the word of a former leader that the node does not exist', async () => {
    const host = new Host([FOLLOWER, OTHER_FOLLOWER]);
    const backend = connect(host);
    await (await join('earlier', backend)).withdraw();
    const other = await join('other', backend, 'other key');
    zooKeeper.ensemble.elect({ downMs: 10, silently: false, deposedMs: LEASE });
    await zooKeeper.sleep(200);
    // The second request of the attempt creates the node.
    host.faults.push(undefined, 'reply lost');
    const claim = createClaim('unsure', backend);
    await expect(claim.attempt(enqueue)).rejects.toThrow();
    // The client now reaches only the former leader, which has not seen that node.
    host.servers = [LEADER];
    await expect(claim.withdraw()).rejects.toThrow();
    host.servers = [LEADER, FOLLOWER, OTHER_FOLLOWER];
    await zooKeeper.sleep(LEASE);
    expect([await readQueue(), await other.renew(LEASE)]).toEqual([[], 'renewed']);
  });
});

describe('a claim whose creation the server has refused', () => {
  it('is withdrawn without a request, which the server may refuse as well', async () => {
    const claim = createClaim('refused');
    const refusal = new LockConfigError('no permission');
    jest.spyOn(ZooKeeperClient.prototype, 'createEphemeral').mockRejectedValue(refusal);
    jest.spyOn(ZooKeeperClient.prototype, 'delete').mockRejectedValue(refusal);
    await expect(claim.attempt(enqueue)).rejects.toBe(refusal);
    expect(await claim.withdraw()).toBe(false);
  });
});

describe('a withdrawal on ZooKeeper that has failed', () => {
  it('is repeated without the core, because the node would stay for as long as the session', async () => {
    const holder = await join('holder');
    jest.spyOn(ZooKeeperClient.prototype, 'delete').mockRejectedValueOnce(connectionLoss);
    await expect(holder.withdraw()).rejects.toBe(connectionLoss);
    await zooKeeper.sleep(LEASE);
    expect(await readQueue()).toEqual([]);
  });
});

describe('a claim whose session has ended in its process, but not yet on the server', () => {
  async function joinAndLoseSession(): Promise<BackendClaim> {
    const host = new Host([LEADER]);
    const claim = await join('claim', connect(host));
    host.blockedMs += 0.75 * SESSION_MS;
    return claim;
  }

  it('is lost, and leaves its key to expire with that session', async () => {
    const claim = await joinAndLoseSession();
    expect([await claim.renew(LEASE), await claim.withdraw(), await readQueue()]).toEqual(['lost', false, ['claim']]);
    await zooKeeper.sleep(1.5 * SESSION_MS);
    expect(await readQueue()).toEqual([]);
  });

  it('replaces its old node at its next attempt, instead of waiting behind it', async () => {
    const claim = await joinAndLoseSession();
    expect(await claim.attempt(enqueue)).toMatchObject({ held: true });
    expect(await readQueue()).toEqual(['claim']);
  });

  it('does not take its old node for one whose creation has failed, because that node is about to expire', async () => {
    const claim = await joinAndLoseSession();
    jest.spyOn(ZooKeeperClient.prototype, 'createEphemeral').mockRejectedValueOnce(connectionLoss);
    await expect(claim.attempt(enqueue)).rejects.toBe(connectionLoss);
    expect(await claim.attempt(enqueue)).toMatchObject({ held: true });
    await zooKeeper.sleep(1.5 * SESSION_MS);
    expect(await createClaim('other').attempt(lastTry)).toMatchObject({ held: false });
  });
});

describe('a session', () => {
  it('is not ended for a block of the event loop from before it has connected', async () => {
    const host = new Host([LEADER]);
    const attempt = createClaim('first', connect(host)).attempt(enqueue);
    await zooKeeper.sleep(1);
    host.blockedMs += 0.65 * SESSION_MS;
    expect(await attempt).toMatchObject({ held: true });
  });

  it('is not ended for two short blocks of the event loop with a response between them', async () => {
    const host = new Host([LEADER]);
    const backend = connect(host);
    const holder = await join('holder', backend);
    for (let blocks = 0; blocks < 2; blocks += 1) {
      host.blockedMs += 0.35 * SESSION_MS;
      await backend.evict('other key', 'nobody');
    }
    expect(await holder.renew(LEASE)).toBe('renewed');
  });

  it('grants nothing from a response that has waited during a suspend, even if the wall clock hides that', async () => {
    const host = new Host([LEADER]);
    const claim = createClaim('sleeper', connect(host));
    const { getChildren } = ZooKeeperClient.prototype;
    jest.spyOn(ZooKeeperClient.prototype, 'getChildren').mockImplementationOnce(async function (
      this: ZooKeeperClient,
      path,
    ) {
      const response = await getChildren.call(this, path);
      host.suspendedMs += 2 * SESSION_MS;
      zooKeeper.isCut = true;
      return response;
    });
    await expect(claim.attempt(enqueue)).rejects.toThrow('has not confirmed the session');
  });
});
