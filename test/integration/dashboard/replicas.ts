import { cpSync } from 'node:fs';
import { join } from 'node:path';
import { Compiled } from '../../support/compiled.js';
import { OwnProcess } from '../../support/own-process.js';
import { until } from '../../support/until.js';
import type { Order } from './replica.process.js';

/** Compiles the replica once, because each process would take a second for that. */
export function compileReplica(): Compiled {
  const program = new Compiled('lib', 'test/integration/dashboard');
  const page = 'lib/dashboard/public';
  cpSync(join(import.meta.dirname, '../../..', page), program.pathOf(page), { recursive: true });
  return program;
}

/** A replica of a shop in a process of its own. */
export class Replica extends OwnProcess {
  url = '';
  /** As the diagnosis names it, because all replicas are on one host. */
  name = '';

  static async start(program: Compiled, redisPort: number, prefix = 'lock'): Promise<Replica> {
    const path = program.pathOf('test/integration/dashboard/replica.process.ts');
    const replica = new Replica(path, [`redis://127.0.0.1:${redisPort}`, prefix]);
    replica.onMessage((message) => Object.assign(replica, message));
    await until('the replica listens', () => replica.url !== '' || !replica.alive);
    if (!replica.alive) throw new Error(`The replica has ended:\n${replica.lines.join('\n')}`);
    return replica;
  }

  does(order: Order): void {
    this.send(order);
  }

  /** Returns the CPU time of all its threads in milliseconds, and how many locks it has lost. */
  async costs(): Promise<{ readonly cpuMs: number; readonly lost: number }> {
    return (await this.request({ type: 'costs' } satisfies Order)) as never;
  }
}
