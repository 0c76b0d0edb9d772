import { reportProgress } from '../report-progress.js';
import { estimate, type RunSettings, runRounds, type Samples, sum } from '../rounds.js';
import { Application, type ApplicationOptions } from './application.js';
import type { HttpContender } from './setups.js';

/** What the server has used since its start. */
export interface ServerUsage {
  readonly cpuMicros: number;
  readonly scripts: number;
}

interface Comparison extends Omit<ApplicationOptions, 'contender'> {
  readonly contenders: readonly HttpContender[];
  /** Without it, the figures of the server are 0. */
  readonly readServerUsage?: () => Promise<ServerUsage>;
}

/** All figures except the rate are for one request. The latency is that of one connection. */
type Figure = 'perSecond' | 'cpuMicros' | 'promotedBytes' | 'serverMicros' | 'scripts' | 'latencyMicros';

export type HttpSamples = Samples<HttpContender, Figure>;

const ROUNDS = { rounds: 4, warmUps: 0 };

/** Number of requests on one connection in a round. */
const LATENCY_REQUESTS = 30;

/**
 * Measures each contender in several processes, because the compiler and the garbage collector decide differently in
 * each one. Returns one sample for each process.
 */
export async function measureApplications(comparison: Comparison, settings: RunSettings): Promise<HttpSamples> {
  const results: ((contender: HttpContender, figure: Figure) => number)[] = [];
  while (results.length < settings.processes) {
    reportProgress(`  process ${results.length + 1} of ${settings.processes} of each contender`);
    results.push(await measureNewProcesses(comparison, settings));
  }
  return (contender, figure) => results.map((getFigure) => getFigure(contender, figure));
}

/** Starts one process for each contender, and measures them in alternating rounds. */
async function measureNewProcesses(
  { contenders, platform, url, readServerUsage = async () => ({ cpuMicros: 0, scripts: 0 }) }: Comparison,
  { warmUpRequests, requests }: RunSettings,
): Promise<(contender: HttpContender, figure: Figure) => number> {
  // Nothing is measured yet, so the applications start and warm up at the same time.
  const starts = contenders.map(async (contender) => {
    const application = await Application.start({ contender, platform, url });
    await application.measureLatency(LATENCY_REQUESTS);
    await application.measureRate(warmUpRequests);
    return [contender, application] as const;
  });
  const applications = new Map(await Promise.all(starts));

  const underLoad = await runRounds(contenders, ROUNDS, async (contender) => {
    const application = applications.get(contender)!;
    const [before, serverBefore] = await Promise.all([application.readUsage(), readServerUsage()]);
    const perSecond = await application.measureRate(requests);
    const [after, serverAfter] = await Promise.all([application.readUsage(), readServerUsage()]);
    return {
      perSecond,
      cpuMicros: (after.cpuMicros - before.cpuMicros) / requests,
      promotedBytes: (after.promotedBytes - before.promotedBytes) / requests,
      serverMicros: (serverAfter.cpuMicros - serverBefore.cpuMicros) / requests,
      scripts: (serverAfter.scripts - serverBefore.scripts) / requests,
    };
  });
  const alone = await runRounds(contenders, ROUNDS, async (contender) => ({
    latencyMicros: await applications.get(contender)!.measureLatency(LATENCY_REQUESTS),
  }));
  await Promise.all(Array.from(applications.values(), (application) => application.stop()));

  return (contender, figure) => {
    const samples = figure === 'latencyMicros' ? alone(contender, figure) : underLoad(contender, figure);
    // Some rounds have no garbage collection, so the median of the promoted bytes could be 0.
    return figure === 'promotedBytes' ? sum(samples) / samples.length : estimate(samples).value;
  };
}
