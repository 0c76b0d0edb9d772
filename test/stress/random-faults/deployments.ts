import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createConnection, type RowDataPacket } from 'mysql2/promise';
import { requireNodeWithSqlite } from '../../../tools/requirements.mjs';
import { type BackendAddress } from '../../support/backends/backend-address.js';
import { type EtcdServer, startEtcdCluster } from '../../support/servers/etcd-server.js';
import { startMariaDb } from '../../support/servers/mariadb-server.js';
import { startMongoReplicaSet } from '../../support/servers/mongodb-replica-set.js';
import { type MongoDbServer, REPLICA_SET_NAME, startMongoDb } from '../../support/servers/mongodb-server.js';
import { startPostgres } from '../../support/servers/postgres-server.js';
import { type RedisServer, startRedisServer } from '../../support/servers/redis-server.js';
import { type TestServer } from '../../support/servers/test-server.js';
import { startZooKeeperEnsemble } from '../../support/servers/zookeeper-ensemble.js';
import { until } from '../../support/time/until.js';
import { type FaultRun } from './fault-run.js';
import { type Fault } from './faults.js';
import { monotonicMs } from './messages.js';

/** Servers of one kind, and their faults. */
export interface Deployment {
  /** Whether P1 is promised under these faults. It is not if the servers may forget what they have confirmed. */
  readonly exclusion: boolean;
  readonly leaseMs: number;
  /** Present ports of the servers. Without any, processes have no connections that could fail. */
  readonly ports: readonly number[];
  readonly faults: readonly Fault[];
  address(ports: readonly number[]): BackendAddress;
  stop(): Promise<unknown>;
}

const LEASE_MS = 1_500;

export const DEPLOYMENTS = {
  /** A server that keeps everything it has confirmed, even if it is killed. */
  async redis() {
    // Only the process is killed, so a write to the file is enough. Waiting for a busy disk could outlast a lease.
    const server = await startRedisServer({ config: { appendonly: 'yes', appendfsync: 'no' } });
    return {
      exclusion: true,
      leaseMs: LEASE_MS,
      ports: [server.port],
      address: ([port]) => ({ kind: 'redis', port: port! }),
      faults: [
        { name: 'Redis is killed and started again', inject: () => restartServers([server]) },
        ...createPauseFaults('Redis', server),
        { name: 'Redis forgets its scripts', inject: () => server.admin.script('FLUSH') },
        {
          name: 'Redis closes the connections of clients',
          inject: () => server.admin.client('KILL', 'TYPE', 'NORMAL'),
        },
        { name: 'Redis closes those of subscribers', inject: () => server.admin.client('KILL', 'TYPE', 'PUBSUB') },
      ],
      stop: () => server.stop(),
    };
  },

  /** A server that loses its data when it is killed, and a replica that takes over without the latest writes. */
  async 'redis-failover'() {
    const config = { 'repl-diskless-sync': 'no' };
    let [primary, replica] = [await startRedisServer({ config }), await startRedisServer({ config })];
    await follow(replica, primary);
    return {
      exclusion: false,
      leaseMs: LEASE_MS,
      get ports() {
        return [primary.port];
      },
      address: ([port]) => ({ kind: 'redis', port: port! }),
      faults: [
        {
          name: 'a replica takes over without the latest writes',
          inject: async (run) => {
            // Closes the connection of the paused replica. Otherwise the replica would find in its socket what the
            // primary sent meanwhile.
            replica.pause();
            await primary.admin.client('KILL', 'TYPE', 'REPLICA');
            await run.waitLeases(0.1, 0.3);
            await primary.kill();
            run.forgotten.push(monotonicMs());
            replica.resume();
            [primary, replica] = [replica, primary];
            await until('the replica is the primary', async () => {
              await primary.admin.replicaof('NO', 'ONE');
              return (await primary.admin.role())[0] === 'master';
            });
            run.redirect();
            await restartEmpty(replica);
            await follow(replica, primary);
          },
        },
        {
          name: 'Redis is killed and restarts without its data',
          inject: async (run) => {
            await restartEmpty(primary, run);
            // Until the replica is empty, too, it could take over with older queues, and bring back their sequences
            // (docs/backends/redis.md).
            await follow(replica, primary);
          },
        },
      ],
      stop: () => Promise.all([primary.stop(), replica.stop()]),
    };
  },

  /** An ensemble of three servers. */
  async zookeeper() {
    const sessionTimeoutMs = 2 * LEASE_MS;
    const ensemble = await startZooKeeperEnsemble({ config: { syncLimit: 5, initLimit: 10 } });
    const follower = async (run: FaultRun): Promise<TestServer> => run.oneOf(await ensemble.followers());
    return {
      exclusion: true,
      leaseMs: LEASE_MS,
      ports: ensemble.servers.map(({ port }) => port),
      address: (ports) => ({ kind: 'zookeeper', ports, sessionTimeoutMs }),
      faults: (
        [
          { name: 'the leader of ZooKeeper is killed', inject: async () => restartServers([await ensemble.leader()]) },
          {
            name: 'the leader of ZooKeeper is stopped',
            inject: async (run) => pauseServer(await ensemble.leader(), run),
          },
          { name: 'a follower of ZooKeeper is killed', inject: async (run) => restartServers([await follower(run)]) },
          { name: 'a follower of ZooKeeper is stopped', inject: async (run) => pauseServer(await follower(run), run) },
          { name: 'ZooKeeper is restarted, server by server', inject: () => restartOneByOne(ensemble.servers) },
        ] satisfies Fault[]
      ).map(({ name, inject }): Fault => ({
        name,
        inject: (run: FaultRun) => inject(run).then(() => ensemble.waitUntilServing()),
      })),
      stop: () => ensemble.stop(),
    };
  },

  /** A server that keeps everything it has confirmed. */
  async postgres() {
    // While PostgreSQL starts, it rejects connections. When it stops, it waits until each rejected client has received
    // that, or for this time (default: 60 s). On a silent connection, no client ever does.
    const server = await startPostgres({ authentication_timeout: '2s' });
    const sql = `SELECT pg_terminate_backend(pid) FROM pg_stat_activity
                 WHERE backend_type = 'client backend' AND application_name <> 'admin' AND random() < 0.5`;
    return {
      exclusion: true,
      leaseMs: LEASE_MS,
      ports: [server.port],
      address: ([port]) => ({ kind: 'postgres', port: port! }),
      faults: [
        { name: 'PostgreSQL is killed and started again', inject: () => restartServers([server]) },
        {
          name: 'PostgreSQL is shut down at once and started again',
          inject: () => restartServers([server], 'SIGQUIT'),
        },
        ...createPauseFaults('PostgreSQL', server),
        { name: 'PostgreSQL ends half of its connections', inject: () => server.admin.query(sql) },
      ],
      stop: () => server.stop(),
    };
  },

  /** A server that keeps everything it has confirmed. */
  async mariadb() {
    const server = await startMariaDb();
    return {
      exclusion: true,
      leaseMs: LEASE_MS,
      ports: [server.port],
      address: ([port]) => ({ kind: 'mysql', port: port! }),
      faults: [
        { name: 'MariaDB is killed and started again', inject: () => restartServers([server]) },
        { name: 'MariaDB is shut down and started again', inject: () => restartServers([server], 'SIGTERM') },
        ...createPauseFaults('MariaDB', server),
        {
          name: 'MariaDB ends half of its connections',
          inject: async () => {
            const admin = await createConnection(server.url);
            const [threads] = await admin.query<RowDataPacket[]>(
              'SELECT id FROM information_schema.processlist WHERE id <> CONNECTION_ID() AND rand() < 0.5',
            );
            // A connection may have ended meanwhile.
            for (const { id } of threads) await admin.query(`KILL ${id}`).catch(() => undefined);
            await admin.end();
          },
        },
      ],
      stop: () => server.stop(),
    };
  },

  /** A cluster of three members. */
  async etcd() {
    const members = await startEtcdCluster();
    const leader = (): Promise<EtcdServer> =>
      until('etcd has a leader', async () => {
        type Status = { readonly header: { readonly member_id: string }; readonly leader?: string };
        for (const member of members) {
          const { header, leader } = await member.request<Status>('/v3/maintenance/status', {});
          if (header.member_id === leader) return member;
        }
        return undefined;
      });
    return {
      exclusion: true,
      leaseMs: LEASE_MS,
      ports: members.map(({ port }) => port),
      address: (ports) => ({ kind: 'etcd', ports }),
      faults: [
        { name: 'the leader of etcd is killed', inject: async () => restartServers([await leader()]) },
        { name: 'the leader of etcd is stopped', inject: async (run) => pauseServer(await leader(), run) },
        { name: 'a member of etcd is killed', inject: (run) => restartServers([run.oneOf(members)]) },
        { name: 'a member of etcd is stopped', inject: (run) => pauseServer(run.oneOf(members), run) },
        { name: 'the majority of etcd is killed', inject: () => restartServers(members.slice(1)) },
        { name: 'etcd is restarted, member by member', inject: () => restartEtcdMembers(members) },
      ],
      stop: () => Promise.all(members.map((member) => member.stop())),
    };
  },

  /** A replica set of one member, which keeps everything it has confirmed. */
  async mongodb() {
    const server = await startMongoDb();
    return {
      exclusion: true,
      leaseMs: LEASE_MS,
      ports: [server.port],
      address: (ports) => ({ kind: 'mongodb', ports }),
      faults: [
        {
          name: 'MongoDB is killed and started again',
          inject: () => restartServers([server]).then(() => server.untilPrimary()),
        },
        ...createPauseFaults('MongoDB', server),
      ],
      stop: () => server.stop(),
    };
  },

  /** A replica set of three members. */
  async 'mongodb-replica-set'() {
    const replicaSet = await startMongoReplicaSet(2_000);
    const onPrimary = (name: string, inject: (primary: MongoDbServer, run: FaultRun) => Promise<unknown>): Fault => ({
      name: `the primary of MongoDB ${name}`,
      inject: async (run) => {
        await inject(await replicaSet.findPrimary(), run);
        await replicaSet.waitUntilServing();
        // An election outlasts the pause between two faults, and the next fault should hit locks that are in use.
        const { length } = run.counters.writes;
        await until('the processes get locks again', () => run.counters.writes.length >= length + 10);
      },
    });
    return {
      exclusion: true,
      leaseMs: LEASE_MS,
      // The driver connects to the addresses that the members report, so it would bypass the proxies of a process.
      ports: [],
      address: () => ({ kind: 'mongodb', ports: replicaSet.ports, replicaSet: REPLICA_SET_NAME }),
      faults: [
        onPrimary('is killed', (primary) => restartServers([primary])),
        onPrimary('is stopped', (primary, run) => pauseServer(primary, run, 2, 3)),
        onPrimary('hands over to another member', (primary) => replicaSet.elect(replicaSet.getOthers(primary))),
        onPrimary('is cut off from the other members', async (primary, run) => {
          replicaSet.cutOff(primary);
          await replicaSet.elect(replicaSet.getOthers(primary));
          await run.waitLeases(1.2, 2);
          replicaSet.reconnect();
        }),
      ],
      stop: () => replicaSet.stop(),
    };
  },

  /** The file that all processes use. */
  async sqlite() {
    const folder = mkdtempSync(join(tmpdir(), 'nestjs-locked-sqlite-'));
    const file = join(folder, 'locks.sqlite');
    const write = 'BEGIN IMMEDIATE; ROLLBACK';
    const read = 'BEGIN; SELECT count(*) FROM sqlite_master; COMMIT';
    return {
      exclusion: true,
      leaseMs: LEASE_MS,
      ports: [],
      address: () => ({ kind: 'sqlite', file }),
      faults: [
        {
          name: 'another program writes for less than a lease',
          inject: (run) => occupySqlite(file, write, run, 0.2, 0.6),
        },
        {
          name: 'another program writes for more than a lease',
          inject: (run) => occupySqlite(file, write, run, 1.2, 1.6),
        },
        { name: 'another program reads an old state', inject: (run) => occupySqlite(file, read, run, 1.2, 1.6) },
        { name: 'the file is written anew', inject: (run) => occupySqlite(file, 'VACUUM; VACUUM', run, 0.2, 0.6) },
      ],
      stop: async () => rmSync(folder, { recursive: true, force: true }),
    };
  },
} satisfies Record<string, () => Promise<Deployment>>;

async function restartServers(servers: readonly TestServer[], signal?: NodeJS.Signals): Promise<void> {
  await Promise.all(servers.map((server) => server.kill(signal)));
  await Promise.all(servers.map((server) => server.restart()));
}

async function restartOneByOne(servers: readonly TestServer[]): Promise<void> {
  for (const server of servers) await restartServers([server], 'SIGTERM');
}

/**
 * Restarts one member after the other, and kills a member that has not ended after ten seconds, as a supervisor does.
 * etcd 3.5 never ends while a connection is open that has not sent a byte, and a proxy that drops bytes leaves those.
 */
async function restartEtcdMembers(members: readonly TestServer[]): Promise<void> {
  for (const member of members) {
    const timer = setTimeout(() => void member.kill(), 10_000);
    await member.kill('SIGTERM').finally(() => clearTimeout(timer));
    await member.restart();
  }
}

function createPauseFaults(name: string, server: TestServer): readonly Fault[] {
  return [
    { name: `${name} is stopped for less than a lease`, inject: (run) => pauseServer(server, run, 0.2, 0.6) },
    { name: `${name} is stopped for more than a lease`, inject: (run) => pauseServer(server, run, 1.2, 1.6) },
  ];
}

/** Stops a server for a while, with the process that PostgreSQL has for each connection. */
async function pauseServer(server: TestServer, run: FaultRun, from = 1, to = 2): Promise<void> {
  server.pause();
  // While their parent is stopped, no other process gets the id of one that has ended.
  const children = readFileSync(`/proc/${server.pid}/task/${server.pid}/children`, 'utf8').trim().split(' ');
  const signal = (name: NodeJS.Signals): void =>
    children.filter((pid) => pid !== '').forEach((pid) => process.kill(Number(pid), name));
  signal('SIGSTOP');
  await run.waitLeases(from, to);
  signal('SIGCONT');
  server.resume();
}

/**
 * Removes the dump that the server wrote for a replica, or got from a primary. Otherwise it would load that dump when
 * it starts.
 */
async function restartEmpty(server: RedisServer, run?: FaultRun): Promise<void> {
  await server.kill();
  run?.forgotten.push(monotonicMs());
  rmSync(join(server.folder, 'dump.rdb'), { force: true });
  await server.restart();
}

async function follow(replica: RedisServer, primary: RedisServer): Promise<void> {
  await until('the replica follows', async () => {
    await replica.admin.replicaof('127.0.0.1', primary.port);
    return (await primary.admin.info('replication')).includes('state=online');
  });
}

/** Lets another program run all statements but the last one, and the last one after a while. */
async function occupySqlite(file: string, statements: string, run: FaultRun, from: number, to: number): Promise<void> {
  const last = statements.lastIndexOf(';');
  const program = `
    const database = new (require('node:sqlite').DatabaseSync)(${JSON.stringify(file)}, { timeout: 10_000 });
    database.exec('${statements.slice(0, last)}');
    process.stdout.write('done');
    process.stdin.once('data', () => process.exit(database.exec('${statements.slice(last + 1)}')));`;
  const child = spawn(requireNodeWithSqlite(), ['-e', program], { stdio: ['pipe', 'pipe', 'inherit'] });
  const ended = once(child, 'exit');
  await Promise.race([once(child.stdout, 'data'), ended]);
  await run.waitLeases(from, to);
  child.stdin.end('go on');
  const [code] = (await ended) as [number | null];
  if (code !== 0) throw new Error(`the other program ended with ${code}`);
}
