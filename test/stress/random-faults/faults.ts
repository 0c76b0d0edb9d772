import { setTimeout as sleep } from 'node:timers/promises';
import { type TcpProxy } from '../../support/proxies/tcp-proxy.js';
import { until } from '../../support/time/until.js';
import { type FaultRun } from './fault-run.js';

/** A fault. `inject` resolves when the fault has lasted for a while and is repaired. */
export interface Fault {
  readonly name: string;
  readonly inject: (run: FaultRun) => Promise<unknown>;
}

const HOUR_S = 3_600;

/** Another process can acquire and release the lock meanwhile. Then the stopped one writes too late. */
export const holderStopped: Fault = {
  name: 'a process that holds a lock is stopped for more than two leases',
  inject: async (run) => {
    const holder = await until('a process is stopped while it holds a lock', async () => {
      const [worker] = run.counters.visitors;
      if (worker === undefined || !worker.isAlive) return undefined;
      worker.pause();
      // Accesses that the process sent before have arrived by now.
      await sleep(50);
      if (run.counters.visitors.has(worker)) return worker;
      worker.resume();
      return undefined;
    });
    await run.waitLeases(2.5, 3);
    holder.resume();
  },
};

/** Faults of a process. */
export const processFaults: readonly Fault[] = [
  holderStopped,
  { name: 'a process is killed', inject: (run) => run.replace(run.randomWorker) },
  { name: 'a process is stopped for less than a lease', inject: (run) => pauseProcess(run, 0.2, 0.8) },
  { name: 'a process is stopped for more than a lease', inject: (run) => pauseProcess(run, 1.2, 3) },
  {
    name: 'an event loop is blocked for more than a lease',
    inject: async (run) => {
      run.randomWorker.sendCommand({ type: 'block', forMs: run.leases(1.2, 1.6) });
      await run.waitLeases(1.6);
    },
  },
  { name: 'the wall clock of a process is set forward and back', inject: (run) => shiftClock(run, HOUR_S) },
  { name: 'the wall clock of a process is set back and forward', inject: (run) => shiftClock(run, -HOUR_S) },
];

/** Faults of the connections of a process to all servers. */
export const connectionFaults: readonly Fault[] = [
  createConnectionFault('cut', 0, 0.1, (proxy) => proxy.resetConnections()),
  createConnectionFault('cut, and refused for a while', 0.3, 1.5, (proxy) => {
    proxy.refuse();
    proxy.resetConnections();
  }),
  createConnectionFault('half open: nothing reaches the servers', 0.3, 2, ({ toServer }) => toServer.blackHole()),
  createConnectionFault('half open: nothing comes back', 0.3, 2, ({ toClient }) => toClient.blackHole()),
  createConnectionFault('silent for longer than a session', 2.5, 3, ({ toServer, toClient }) => {
    toServer.blackHole();
    toClient.blackHole();
  }),
  createConnectionFault('slower than a lease', 1.5, 2.5, ({ toClient }, run) => toClient.delay(run.leases(1.1, 1.3))),
  createConnectionFault('overtaken by new ones', 0.5, 1.5, ({ toServer }) => toServer.holdUpOpenStreams()),
  createConnectionFault('reset instead of a reply', 0.3, 0.6, (proxy) => proxy.dropRepliesThenReset(() => true, 3)),
];

async function pauseProcess(run: FaultRun, from: number, to: number): Promise<void> {
  const worker = run.randomWorker;
  worker.pause();
  await run.waitLeases(from, to);
  worker.resume();
}

async function shiftClock(run: FaultRun, offset: number): Promise<void> {
  const { clock } = run.randomWorker;
  clock.move(offset);
  await run.waitLeases(0.5, 1.5);
  clock.move(0);
}

/** Returns a fault that lasts for a random number of leases in this range. */
function createConnectionFault(
  how: string,
  from: number,
  to: number,
  setMode: (proxy: TcpProxy, run: FaultRun) => void,
): Fault {
  return {
    name: `connections are ${how}`,
    inject: async (run) => {
      const worker = run.randomWorker;
      for (const proxy of worker.proxies) setMode(proxy, run);
      await run.waitLeases(from, to);
      for (const proxy of worker.proxies) {
        proxy.toServer.forward();
        proxy.toClient.forward();
        await proxy.accept();
        // The process may have been killed meanwhile.
        if (!worker.isAlive) proxy.close();
      }
    },
  };
}
