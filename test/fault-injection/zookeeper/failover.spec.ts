import { setTimeout as sleep } from 'node:timers/promises';
import { describe, expect, it } from '@jest/globals';
import { type LockManager } from '../../../lib/core/index.js';
import { ZooKeeperBackend } from '../../../lib/entries/zookeeper.js';
import { openManager } from '../../support/backends/test-zookeeper.js';
import { startZooKeeperEnsemble } from '../../support/servers/zookeeper-ensemble.js';
import { until } from '../../support/time/until.js';

const SESSION_MS = 3_000;

describe('a follower that has lost the other servers', () => {
  it('confirms no renewal, although it still answers that the node exists', async () => {
    const ensemble = await startZooKeeperEnsemble({ config: { syncLimit: 100 } });
    const [follower] = await ensemble.followers();
    const backend = new ZooKeeperBackend({ connect: follower!.connect, sessionTimeoutMs: SESSION_MS });
    try {
      const claim = backend.claim({ key: 'a', id: 'x', maxHolders: 1, leaseMs: 1_000 });
      await claim.attempt({ enqueue: true });
      expect(await claim.renew(1_000)).toBe('renewed');
      for (const server of ensemble.servers) if (server !== follower) server.pause();
      // A server may still answer what it had received before the signal stopped it.
      const failure = await until('a renewal fails', () =>
        Promise.resolve(claim.renew(1_000)).then(() => false, String),
      );
      expect(failure).toContain('did not answer');
    } finally {
      for (const server of ensemble.servers) server.resume();
      await backend.close();
      await ensemble.stop();
    }
  });
});

describe('a follower that stops right after it has answered', () => {
  it('does not cause two holders: the client that it answered gives up its lock before the next one acquires it', async () => {
    const timeoutMs = 8_000;
    const config = { maxSessionTimeout: timeoutMs, minSessionTimeout: 400, syncLimit: 100, initLimit: 100 };
    const ensemble = await startZooKeeperEnsemble({ tickMs: 200, config });
    const managers: LockManager[] = [];
    try {
      const [follower] = await ensemble.followers();
      const leader = await ensemble.leader();
      const options = { sessionTimeoutMs: timeoutMs, waitMs: 40_000, drainMs: 0 };
      const [one, other] = [openManager(follower!.connect, options), openManager(leader.connect, options)];
      managers.push(one, other);
      for (const each of [one, other]) await (await each.acquire('x')).release();
      await sleep(timeoutMs / 2);
      const lock = await one.acquire('x');
      follower!.pause();
      const second = await other.acquire('x');
      expect(lock.held).toBe(false);
      expect(second.fencingToken > lock.fencingToken).toBe(true);
      follower!.resume();
      await second.release();
    } finally {
      for (const server of ensemble.servers) server.resume();
      await Promise.all(managers.map((manager) => manager.close()));
      await ensemble.stop();
    }
  });
});
