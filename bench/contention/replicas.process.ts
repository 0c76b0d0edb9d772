// Runs all replicas of one contender, each with its own connections. In one process, an overlap is certain to be seen,
// and the replicas do not compete with the server for the cores.
import { type Run } from '../contenders/contender.js';
import { estimate } from '../rounds.js';
import { serveRequests } from '../subprocess.js';
import { Callers } from './callers.js';
import type { ReplicasOptions, Request } from './replicas.js';
import { type Ping, pings, setups } from './setups.js';

const PINGS = 15;

let connected: ReturnType<typeof connect> | undefined;

serveRequests(async ({ step, options }: Request) => {
  const { callers, ping } = await (connected ??= connect(options));
  switch (step) {
    case 'ping':
      return measureRoundTripMs(ping);
    case 'start':
      return callers.start();
    case 'measure':
      return callers.measure(options.forMs);
    case 'stop':
      return callers.stop();
  }
});

async function connect({ contender, url, count, inBursts }: ReplicasOptions) {
  const { database, open } = setups[contender];
  const key = `bench:${process.pid}`;
  const runs: Run[] = [];
  while (runs.length < count) {
    const run = await open(url);
    // The first lock opens a connection, and may create a table.
    await run(key, async () => undefined);
    runs.push(run);
  }
  return { callers: new Callers(runs, { key, inBursts }), ping: await pings[database](url) };
}

async function measureRoundTripMs(ping: Ping): Promise<number> {
  const samples: number[] = [];
  while (samples.length < PINGS) {
    const sentAt = performance.now();
    await ping();
    samples.push(performance.now() - sentAt);
  }
  return estimate(samples).value;
}
