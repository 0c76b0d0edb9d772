import { type SimulationContext } from '../world/simulation-context.js';
import { type RedisServer } from './redis-server.js';

/** A standby that gets the writes of its primary in order, but late. When the faults are over, it has no lag. */
export class LaggingStandby {
  private readonly maxLagMs: number;
  private readonly blockedWaits = new Set<() => void>();
  private confirmedOffset = 0;
  private lastArrivalAt = 0;

  constructor(
    private readonly context: SimulationContext,
    private readonly server: RedisServer,
  ) {
    this.maxLagMs = context.rng.oneOf(5, 30, 100, 100, 1_500);
  }

  /** Call it after each script that has written. */
  onWrite(): void {
    const { context, server } = this;
    const { history, rng, simulation, faultyUntil } = context;
    const { generation, offset } = server;
    const arrive = server.sendToReplica();
    const arrivalAt = Math.min(simulation.time + rng.fraction() * this.maxLagMs, faultyUntil);
    this.lastArrivalAt = Math.max(this.lastArrivalAt, arrivalAt, simulation.time);
    if (this.lastArrivalAt > simulation.time) history.record('fault', { fault: 'standby lagging' });
    simulation.at(this.lastArrivalAt, () => {
      if (server.generation !== generation) return;
      arrive();
      this.confirmedOffset = offset;
      for (const check of [...this.blockedWaits]) check();
    });
  }

  /** Runs `WAIT 1` for a connection whose last write had this offset. Resolves to the number of confirmations. */
  wait(offset: number, timeoutMs: number): Promise<number> {
    const { simulation } = this.context;
    const { generation } = this.server;
    if (this.confirmedOffset >= offset) return Promise.resolve(1);
    return new Promise((resolve) => {
      const finish = (count: number): void => {
        this.blockedWaits.delete(check);
        resolve(count);
      };
      const check = (): void => {
        if (this.confirmedOffset >= offset) finish(this.server.generation === generation ? 1 : 0);
      };
      this.blockedWaits.add(check);
      simulation.at(simulation.time + timeoutMs, () => finish(0));
    });
  }
}
