import { posix } from 'node:path';
import { describe, expect, it } from '@jest/globals';
import {
  type BackendClaim,
  type HeldStatus,
  type QueueEntry,
  type RecordContent,
  type RecordStore,
  type ReservationRequest,
} from '../../../lib/entries/backend.js';
import { type MemoryBackend } from '../../../lib/entries/memory.js';
import { createBrokenFixture, type BackendOverrides, type BackendBug } from './broken-backend.js';
import { collectCases } from '../../support/suites/collect-cases.js';

const FOR_EVER = 2 ** 31 - 1;

/** Mistakes that a backend could have. At least one case of the suite must notice each. */
const MISTAKES: Readonly<Record<string, BackendBug>> = {
  // How claims join and leave the queue
  'a refused attempt stays in the queue': () => ({
    claim: (claim) => ({ attempt: () => claim.attempt({ enqueue: true }) }),
  }),
  'a granted attempt with enqueue: false is withdrawn at once': () => ({
    claim: (claim) => ({
      attempt: async (options) => {
        const status = await claim.attempt(options);
        if (status.held && !options.enqueue) await claim.withdraw();
        return status;
      },
    }),
  }),
  'claims that join at the same time are all granted': (store, clock) => ({
    claim: (claim, { key }) => ({
      attempt: async (options) => {
        const isFree = (await store.inspect(key)).length === 0;
        await clock.after(1);
        const status = await claim.attempt(options);
        return status.held || !isFree ? status : falselyHeld;
      },
    }),
  }),
  'a claim is identified by its object instead of its id': () => {
    let objects = 0;
    return {
      request: (request) => ({ ...request, id: `${request.id}#${(objects += 1)}` }),
      inspect: (queue) => queue.map((entry) => ({ ...entry, id: entry.id.replace(/#.*/, '') })),
    };
  },
  'a withdrawal overtakes the attempt before it': (_, clock) => ({
    claim: (claim) => ({
      attempt: async (options) => {
        await clock.after(1);
        return claim.attempt(options);
      },
    }),
  }),
  'a withdrawal always returns true': () => ({
    claim: (claim) => ({ withdraw: async () => (await claim.withdraw()) || true }),
  }),
  'a waiter that withdraws stays in the queue': (store) => ({
    claim: (claim, { key, id }) => ({
      withdraw: async () =>
        (await store.inspect(key)).some((entry) => entry.id === id && !entry.held) || claim.withdraw(),
    }),
  }),
  'the withdrawal of an absent claim removes the front of the queue': (store) => ({
    claim: (claim, { key }) => ({
      withdraw: async () => {
        if (await claim.withdraw()) return true;
        const [front] = await store.inspect(key);
        return front !== undefined && store.evict(key, front.id);
      },
    }),
  }),
  'a withdrawal removes the claims on other keys, too': () => {
    const claims = new Set<BackendClaim>();
    return {
      claim: (claim) => {
        claims.add(claim);
        return {
          withdraw: async () => {
            const [withdrawn] = await Promise.all([claim, ...claims].map((each) => each.withdraw()));
            return withdrawn!;
          },
        };
      },
    };
  },

  // How people take claims out of the queue
  'the renewal of an evicted claim does not say that it was evicted': () => ({
    claim: (claim) => ({ renew: async (leaseMs) => ((await claim.renew(leaseMs)) === 'renewed' ? 'renewed' : 'lost') }),
  }),
  'an evicted claim stays in the queue': (store) => ({
    evict: async (key, id) => (await store.inspect(key)).some((entry) => entry.id === id),
  }),
  'an evicted claim is not told about it and joins the queue again': (store) => ({
    evict: async (key, id) => (await store.claim({ key, id, maxHolders: 1, leaseMs: 1 }).withdraw()) === true,
  }),
  'an eviction always returns true': (store) => ({ evict: async (key, id) => (await store.evict(key, id)) || true }),

  // Which claims hold the key
  'one claim more than allowed is granted': () => withMaxHolders((maxHolders) => maxHolders + 1),
  'a semaphore grants one claim, whatever its limit': () =>
    withMaxHolders((maxHolders) => (maxHolders === Infinity ? maxHolders : 1)),
  'readers exclude each other': () => withMaxHolders((maxHolders) => (maxHolders === Infinity ? 1 : maxHolders)),
  'limits are stored as signed 32-bit numbers': () =>
    withMaxHolders((maxHolders) => (maxHolders === Infinity ? maxHolders : ((maxHolders + 1) | 0) - 1)),
  'a claim is granted by its own limit only': () => ({
    status: (status, { maxHolders }) => (!status.held && status.ahead < maxHolders ? falselyHeld : status),
  }),
  'a waiter counts only the holders ahead of it': () => ({
    status: (status, { maxHolders }) => (status.held ? status : { ...status, ahead: maxHolders }),
  }),

  // The sequences of which fencing tokens are made
  'two claims get the same sequence': () => withSequences((sequence) => sequence & ~1n),
  'a claim gets a new sequence with every attempt': () => {
    let asked = 0n;
    return withSequences((sequence) => sequence + (asked += 1n));
  },
  'sequences fall': () => withSequences((sequence) => 2n ** 53n - sequence),
  'sequences are too large for a fencing token': () => withSequences((sequence) => sequence << 20n),
  'a waiter is told a sequence that it will not hold with': () => ({
    status: (status) => (status.held ? status : { ...status, sequence: status.sequence! + 1n }),
  }),
  'a claim that joins again keeps its old sequence': () => ({
    claim: (claim) => {
      let first: bigint | undefined;
      return {
        attempt: async (options) => {
          const status = await claim.attempt(options);
          return status.held ? { ...status, sequence: (first ??= status.sequence) } : status;
        },
      };
    },
  }),

  // How leases restart and end
  'a lease never ends': () => withLease(() => FOR_EVER),
  'a lease ends early': () => withLease((leaseMs) => leaseMs * 0.8),
  'a renewal does not restart the lease': (store) => ({
    claim: (_, { key, id }) => ({
      renew: async () =>
        (await store.inspect(key)).some((entry) => entry.id === id && entry.held) ? 'renewed' : 'lost',
    }),
  }),
  'a renewal always says that the claim was kept': () => ({
    claim: (claim) => ({ renew: async (leaseMs) => (await claim.renew(leaseMs), 'renewed' as const) }),
  }),
  'an attempt does not restart the lease of a waiter': (store) => ({
    claim: (claim, { key, id }) => ({
      attempt: async (options) => {
        const queue = await store.inspect(key);
        const ahead = queue.findIndex((entry) => entry.id === id && !entry.held);
        return ahead < 0 || !options.enqueue ? claim.attempt(options) : { held: false, ahead, retryAfterMs: 50 };
      },
    }),
  }),
  'the reported lease is shorter than the real one': () => ({
    status: (status) => (status.held ? { ...status, leaseMs: status.leaseMs / 2 } : status),
  }),

  // How claims are notified
  'no claim is ever notified': () => ({ claim: () => ({ watch: () => () => undefined }) }),
  'a waiter never asks again if its notification is lost': () => ({
    status: (status) => (status.held ? status : { ...status, retryAfterMs: FOR_EVER }),
  }),
  'a waiter is told to ask again without a pause': () => ({
    status: (status) => (status.held ? status : { ...status, retryAfterMs: 0 }),
  }),
  'every attempt notifies its claim that it holds the key': () => {
    const watchers = new Map<string, (status: HeldStatus) => void>();
    return {
      claim: (claim, { id }) => ({
        attempt: async (options) => {
          watchers.get(id)?.(falselyHeld);
          return claim.attempt(options);
        },
        watch: (notify) => {
          watchers.set(id, notify);
          return claim.watch!(notify);
        },
      }),
    };
  },
  'a watch cannot be ended': () => ({
    claim: (claim) => ({
      watch: (notify) => {
        claim.watch!(notify);
        return () => undefined;
      },
    }),
  }),

  // What people read
  'inspect omits the waiters': () => ({ inspect: (queue) => queue.filter(({ held }) => held) }),
  'inspect omits a claim that is alone': () => ({ inspect: (queue) => (queue.length === 1 ? [] : queue) }),
  'inspect reports only the front of the queue as a holder': () => ({
    inspect: (queue) => queue.map((entry, rank) => ({ ...entry, held: rank === 0 })),
  }),
  'the description of a process is trimmed': () => ({
    inspect: (queue) =>
      queue.map(({ process: description, ...entry }) =>
        description ? { ...entry, process: description.trim() } : entry,
      ),
  }),
  'list ignores the prefix': (store) => ({ list: () => store.list() }),

  // Records
  'a record is written whatever its version is': ({ records }) =>
    withRecords(records, {
      write: async (name, next) => records.write(name, next, (await records.read(name))?.version),
    }),
  'a record is compared and written in two steps': ({ records }) =>
    withRecords(records, {
      write: async (name, next, version) => {
        const current = await records.read(name);
        if (current?.version !== version) return { ok: false, current };
        const result = await records.write(name, next, version);
        return result.ok ? result : { ok: true, version: result.current?.version };
      },
    }),
  'a record is not deleted': ({ records }) =>
    withRecords(records, {
      write: async (name, next, version) =>
        next ? records.write(name, next, version) : { ok: true, version: undefined },
    }),
  'a record never expires': ({ records }) => withContent(records, ({ value }) => ({ value, ttlMs: Infinity })),
  'a record expires early': ({ records }) => withContent(records, ({ value, ttlMs }) => ({ value, ttlMs: ttlMs / 2 })),
  'the value of a record is cut': ({ records }) =>
    withContent(records, ({ value, ttlMs }) => ({ value: value.slice(0, 4_000), ttlMs })),
  'the age of a record is too high': ({ records }) =>
    withRecords(records, { read: (name) => records.read(name).then((found) => found && { ...found, ageMs: 1_000 }) }),
  'the names of records are compared without their case': ({ records }) =>
    withRecords(records, {
      read: (name) => records.read(name.toLowerCase()),
      write: (name, next, version) => records.write(name.toLowerCase(), next, version),
    }),
  'records.list ignores the prefix': ({ records }) => withRecords(records, { list: () => records.list('') }),
  'records end with the client': ({ records }) => ({
    close: async () => {
      for await (const { name, version } of records.list('')) await records.write(name, undefined, version);
    },
  }),
  'list shows records': (store) => ({
    async *list(options) {
      yield* store.list(options);
      for await (const { name } of store.records.list(options?.prefix ?? '')) yield name;
    },
  }),

  // Reservations
  'a change of a reservation ignores the revision': (store) =>
    withReservationRequests(store, (request, current) =>
      request.type === 'change' ? { ...request, revision: current?.reservation?.revision ?? 0 } : request,
    ),
  'a change of a reservation ignores the sequence': (store) =>
    withReservationRequests(store, (request, current) =>
      request.type === 'change' ? { ...request, sequence: current?.sequence ?? 0n } : request,
    ),
  'a reservation lasts twice as long': (store) => withTtl(store, (ttlMs) => 2 * ttlMs),
  'a reservation ends early': (store) => withTtl(store, (ttlMs) => 0.8 * ttlMs),
  'the duration of a reservation is stored as a signed 32-bit number': (store) =>
    withTtl(store, (ttlMs) => Math.min(ttlMs, FOR_EVER)),
  'a reservation is confirmed for any owner': (store) =>
    withReservationRequests(store, (request, current) =>
      request.type === 'reserve' && current?.reservation ? { ...request, owner: current.reservation.owner } : request,
    ),
  'the owner of a reservation is trimmed': (store) =>
    withReservationRequests(store, (request) =>
      request.type === 'reserve' ? { ...request, owner: request.owner.trim() } : request,
    ),
  'a confirmation extends the reservation': (store) => ({
    updateReservation: (request) => {
      const response = store.updateReservation(request);
      const { sequence, reservation } = response.entry ?? {};
      if (request.type !== 'reserve' || !response.isApplied || !reservation?.revision) return response;
      return store.updateReservation({
        ...request,
        type: 'change',
        sequence: sequence!,
        revision: reservation.revision,
      });
    },
  }),
  'the release of a reservation removes its run': (store) => ({
    updateReservation: async (request) => {
      const [front] = await store.inspect(request.key);
      const isRelease = request.type === 'change' && request.ttlMs === 0;
      if (isRelease && front !== undefined && !front.reservation) await store.evict(request.key, front.id);
      return store.updateReservation(request);
    },
  }),
  'a run is an ordinary claim': () => ({ request: (request) => ({ ...request, reservationSequence: undefined }) }),
  'a run is granted beside another run': () => ({
    status: (status, { reservationSequence }) =>
      reservationSequence === undefined || status.held ? status : falselyHeld,
  }),
  'a waiter keeps its sequence when a run starts': () => {
    const sequences = new Map<string, bigint>();
    return {
      status: (status, { id }) => {
        if (!status.held && status.sequence !== undefined && !sequences.has(id)) sequences.set(id, status.sequence);
        return status.held ? { ...status, sequence: sequences.get(id) ?? status.sequence } : status;
      },
    };
  },
  'reservations end with the client': (store) => ({
    close: async () => {
      for await (const key of store.list()) {
        for (const { id, reservation } of await store.inspect(key)) if (reservation) await store.evict(key, id);
      }
    },
  }),

  // Different keys that are taken for the same
  'keys are compared without their case': () => withKeys((key) => key.toLowerCase()),
  'keys are cut at 1000 bytes': () => withKeys((key) => Buffer.from(key).subarray(0, 1000).toString('latin1')),
  'keys are cut at the first NUL': () => withKeys((key) => key.split('\0')[0]!),
  'keys lose trailing spaces': () => withKeys((key) => key.replace(/ +$/, '')),
  'keys are normalised (NFC)': () => withKeys((key) => key.normalize('NFC')),
  'keys are normalised as paths': () => withKeys((key) => posix.normalize(key)),
  'a slash is escaped, but the escape character is not': () => withKeys((key) => key.replaceAll('/', '%2F')),
  'only the part of a key in braces counts': () => withKeys((key) => /\{(.+?)\}/s.exec(key)?.[1] ?? key),
  'keys are stored in Latin-1': () => withKeys((key) => Buffer.from(key, 'latin1').toString('latin1')),
  'all kinds of line breaks are the same': () => withKeys((key) => key.replace(/\r\n?/g, '\n')),
  'keys are hashed to 32 bits (FNV-1a)': () =>
    withKeys((key) =>
      Buffer.from(key)
        .reduce((sum, byte) => Math.imul(sum ^ byte, 0x01000193), 0x811c9dc5)
        .toString(),
    ),
};

/** The grant of a claim that holds nothing. Its sequence is plausible, so that only the grant itself is wrong. */
const falselyHeld: HeldStatus = { held: true, sequence: 1_900_000_000_000_000n, leaseMs: 10_000 };

function withMaxHolders(change: (maxHolders: number) => number): BackendOverrides {
  return { request: (request) => ({ ...request, maxHolders: change(request.maxHolders) }) };
}

function withSequences(change: (sequence: bigint) => bigint): BackendOverrides {
  return {
    status: (status) => (status.sequence === undefined ? status : { ...status, sequence: change(status.sequence) }),
  };
}

function withLease(change: (leaseMs: number) => number): BackendOverrides {
  return {
    request: (request) => ({ ...request, leaseMs: change(request.leaseMs) }),
    status: (status, { leaseMs }) => (status.held ? { ...status, leaseMs } : status),
  };
}

function withRecords(records: RecordStore, overrides: Partial<RecordStore>): BackendOverrides {
  const { read, write, list } = records;
  return { records: { read: read.bind(records), write: write.bind(records), list: list.bind(records), ...overrides } };
}

function withContent(records: RecordStore, change: (content: RecordContent) => RecordContent): BackendOverrides {
  return withRecords(records, { write: (name, next, version) => records.write(name, next && change(next), version) });
}

function withReservationRequests(
  store: MemoryBackend,
  change: (request: ReservationRequest, current: QueueEntry | undefined) => ReservationRequest,
): BackendOverrides {
  return {
    updateReservation: (request) =>
      store.updateReservation(change(request, store.updateReservation({ type: 'read', key: request.key }).entry)),
  };
}

function withTtl(store: MemoryBackend, change: (ttlMs: number) => number): BackendOverrides {
  return withReservationRequests(store, (request) =>
    request.type === 'read' ? request : { ...request, ttlMs: change(request.ttlMs) },
  );
}

function withKeys(change: (key: string) => string): BackendOverrides {
  return { request: (request) => ({ ...request, key: `key:${change(request.key)}` }) };
}

describe('the cases of claims in the conformance suite', () => {
  const only = ['claims'] as const;
  const unfailed = new Set(
    collectCases(
      createBrokenFixture('correct', () => ({})),
      { only },
    ).map(({ name }) => name),
  );

  it.each(Object.entries(MISTAKES))('notice that %s', async (mistake, make) => {
    const failed: string[] = [];
    for (const { name, run } of collectCases(createBrokenFixture(mistake, make), { only })) {
      await run().catch(() => failed.push(name));
    }
    expect(failed).not.toEqual([]);
    for (const name of failed) unfailed.delete(name);
  });

  it('can each fail', () => expect([...unfailed]).toEqual([]));

  it('notice an entry that is left behind', async () => {
    const [first] = collectCases({ ...createBrokenFixture('correct', () => ({})), countLeftovers: () => 1 }, { only });
    await expect(first!.run()).rejects.toThrow('entries left in the store');
  });
});
