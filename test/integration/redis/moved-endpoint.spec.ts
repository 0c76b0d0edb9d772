import { setTimeout as sleep } from 'node:timers/promises';
import { describe, expect } from '@jest/globals';
import { it, untilWaiting } from '../../support/backends/test-redis.js';
import { type RedisServer } from '../../support/servers/redis-server.js';
import { until } from '../../support/time/until.js';

// The proxy is like a virtual address: new connections lead to the new primary, and open ones stay with the old one.
describe('a primary that is replaced behind its address', () => {
  it('grants the lock to one client at a time, in order, even if one still listens to the old primary', async (redis) => {
    const before = redis.server;
    await before.admin.config('SET', 'repl-diskless-sync', 'no');
    const after = await redis.startOtherServer({ 'repl-diskless-sync': 'no', replicaof: `127.0.0.1 ${before.port}` });
    const address = await redis.proxy();
    const options = { maxLocalHandOffs: 0 };
    const mover = redis.manager({ via: address, ...options });
    // An attempt that may wait subscribes.
    await (await mover.acquire('warm')).release();

    await untilFollowing(after);
    await after.admin.call('REPLICAOF', 'NO', 'ONE');
    address.target = after.port;
    await before.admin.call('REPLICAOF', '127.0.0.1', after.port);
    await untilFollowing(before);

    const [first, other] = [redis.manager({ via: after, ...options }), redis.manager({ via: after, ...options })];
    const held = await first.acquire('a');
    const order: string[] = [];
    const visit = async (name: string, manager: typeof first): Promise<void> => {
      await manager.run('a', async (lock) => {
        order.push(`${name} acquires`);
        // This gives the other client time to acquire the lock by mistake.
        await sleep(300);
        expect(lock.held).toBe(true);
        order.push(`${name} releases`);
      });
    };
    const visits = [visit('mover', mover)];
    await untilWaiting(first);
    visits.push(visit('other', other));
    await untilWaiting(first, 2);
    await held.release();
    await Promise.all(visits);
    expect(order).toEqual(['mover acquires', 'mover releases', 'other acquires', 'other releases']);
  });
});

async function untilFollowing({ admin }: RedisServer): Promise<void> {
  await until('the replica follows', async () => (await admin.info('replication')).includes('master_link_status:up'));
}
