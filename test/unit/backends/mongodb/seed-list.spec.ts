import { describe, expect, it } from '@jest/globals';
import { type DiscoveredTopology, SeedList } from '../../../../lib/backends/mongodb/seed-list.js';

const URL = 'mongodb://user:secret@seed/shop?tls=true';

/** Returns a topology with one server for each list of members. A server that does not respond has an empty list. */
function createTopology(type: DiscoveredTopology['type'], ...lists: string[][]): DiscoveredTopology {
  const servers = lists.map((hosts) => ({ setName: hosts.length === 0 ? null : 'rs', hosts, passives: [] }));
  return { type, setName: 'rs', servers: new Map(servers.map((server, index) => [`${index}`, server])) };
}

describe('SeedList', () => {
  it('adds each member once, even before there is a primary, and keeps the rest of the URL', () => {
    const seeds = new SeedList(URL);
    expect([seeds.url, seeds.options]).toEqual([URL, {}]);
    seeds.update(createTopology('ReplicaSetNoPrimary', ['a:1', '[::1]:2'], ['a:1'], []));
    expect(seeds.url).toBe('mongodb://user:secret@seed,a:1,[::1]:2/shop?tls=true');
    expect(seeds.options).toEqual({ replicaSet: 'rs' });
  });

  it('forgets a member that was removed, but not the members while none of them responds', () => {
    const seeds = new SeedList(URL);
    seeds.update(createTopology('ReplicaSetWithPrimary', ['a:1', 'b:1']));
    seeds.update(createTopology('ReplicaSetWithPrimary', ['b:1', 'c:1']));
    seeds.update(createTopology('ReplicaSetNoPrimary', [], []));
    seeds.update(createTopology('Unknown'));
    expect(seeds.url).toBe('mongodb://user:secret@seed,b:1,c:1/shop?tls=true');
  });

  it.each<[string, DiscoveredTopology['type']]>([
    ['mongodb+srv://cluster.example.com/shop', 'ReplicaSetWithPrimary'],
    ['mongodb://seed/shop?directConnection=true', 'Single'],
    ['mongodb://seed/shop?loadBalanced=true', 'LoadBalanced'],
    ['mongodb://router/shop', 'Sharded'],
  ])('does not change %s', (url, type) => {
    const seeds = new SeedList(url);
    seeds.update(createTopology(type, ['a:1']));
    expect([seeds.url, seeds.options]).toEqual([url, {}]);
  });
});
