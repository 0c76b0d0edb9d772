import { describe, expect, it } from '@jest/globals';
import { ClusterDiscovery, type ClusterNodes } from '../../../../lib/backends/redis/drivers/cluster-discovery.js';
import { RedisConnector } from '../../../../lib/backends/redis/redis-connector.js';
import { ResponseTimeouts } from '../../../../lib/utils/response-timeouts.js';
import { VirtualClock } from '../../../support/time/virtual-clock.js';

const COMMAND_TIMEOUT_MS = 1_000;
/** More nodes than one call of `connect` can try. */
const KNOWN_NODES = Array.from({ length: 30 }, (_, index) => `node ${index}`);

const answer = async (): Promise<ClusterNodes> => ({ primaries: ['new'], replicas: [] });
const refuse = (): Promise<never> => Promise.reject(new Error('refused'));
const staySilent = (): Promise<never> => new Promise(() => undefined);

/** Repeats the discovery, as the router does under traffic, and returns the time of its first success. */
async function measureDiscovery(query: (seed: string | undefined, nowMs: number) => Promise<ClusterNodes>) {
  const clock = new VirtualClock();
  const startedAt = clock.now();
  const getElapsedMs = (): number => clock.now() - startedAt;
  const connector = new RedisConnector(new ResponseTimeouts(clock), COMMAND_TIMEOUT_MS);
  const { findPrimaries } = new ClusterDiscovery(
    (seed) => query(seed, getElapsedMs()),
    () => KNOWN_NODES,
  );
  const discover = (triesLeft: number): Promise<number> =>
    connector.connect(findPrimaries).then(getElapsedMs, () => (triesLeft > 0 ? discover(triesLeft - 1) : Infinity));
  const result = discover(40);
  await clock.advance(600_000);
  return result;
}

describe('the discovery of a Cluster with many silent nodes', () => {
  it.each([
    ['refused connections', refuse],
    ['was silent', staySilent],
  ])('succeeds within two timeouts when the configured node, which %s, is back', async (_, fail) => {
    for (const backAtMs of [2_500, 3_500, 12_500, 60_500]) {
      const foundAtMs = await measureDiscovery((seed, nowMs) => {
        if (seed !== undefined) return staySilent();
        return nowMs < backAtMs ? fail() : answer();
      });
      expect(foundAtMs - backAtMs).toBeLessThanOrEqual(2 * COMMAND_TIMEOUT_MS);
    }
  });

  it.each([0, 7, 29])('takes about two timeouts for each silent node before node %i, which answers', async (index) => {
    const foundAtMs = await measureDiscovery((seed) => (seed === KNOWN_NODES[index] ? answer() : staySilent()));
    expect(foundAtMs).toBeLessThanOrEqual((1 + 2.2 * index) * COMMAND_TIMEOUT_MS);
  });
});
