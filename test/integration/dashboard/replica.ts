import { execFile } from 'node:child_process';
import { cpSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { StatusOutput } from '../../../lib/features/cli/json-output.interface.js';
import { CompiledSources } from '../../support/processes/compiled-sources.js';
import { TestProcess } from '../../support/processes/test-process.js';
import { until } from '../../support/time/until.js';
import type { Command } from './replica.process.js';

/** Compiles the replica once, because each process would take a second for that. */
export function compileReplica(): CompiledSources {
  const program = new CompiledSources('lib', 'test/integration/dashboard');
  const page = 'lib/features/dashboard/public';
  cpSync(join(import.meta.dirname, '../../..', page), program.getOutputPath(page), { recursive: true });
  const manifest = program.getOutputPath('package.json');
  writeFileSync(manifest, JSON.stringify({ ...JSON.parse(readFileSync(manifest, 'utf8')), name: 'web-shop' }));
  return program;
}

/** What `nestjs-locked status --json` prints, and its exit code. */
export interface Status extends StatusOutput {
  readonly exitCode: number | null;
}

export async function runStatus(program: CompiledSources, url: string): Promise<Status> {
  const args = [program.getOutputPath('lib/features/cli/main.ts'), 'status', '--json', '--url', url];
  const { exitCode, output } = await new Promise<{ exitCode: number | null; output: string }>((resolve) => {
    const child = execFile(process.execPath, args, (_error, stdout, stderr) =>
      resolve({ exitCode: child.exitCode, output: stdout || stderr }),
    );
  });
  return { ...(JSON.parse(output) as StatusOutput), exitCode };
}

interface ReplicaOptions {
  readonly prefix?: string;
  readonly leaseMs?: number | undefined;
}

/** A replica of a shop in a process of its own. It is started as by `node main.js`, and not by npm. */
export class Replica extends TestProcess {
  url = '';
  /** As the diagnosis names it, because all replicas are on one host. */
  name = '';

  static async start(program: CompiledSources, url: string, options: ReplicaOptions = {}): Promise<Replica> {
    const { leaseMs = 10_000, prefix = 'nestjs-locked' } = options;
    const path = program.getOutputPath('test/integration/dashboard/replica.process.ts');
    const replica = new Replica(path, [url, prefix, String(leaseMs)], {
      env: { npm_package_name: undefined },
    });
    replica.onMessage((message) => Object.assign(replica, message));
    await until('the replica listens', () => replica.url !== '' || !replica.isAlive);
    if (!replica.isAlive) throw new Error(`The replica has ended:\n${replica.lines.join('\n')}`);
    return replica;
  }

  execute(command: Command): void {
    this.send(command);
  }

  async untilPrinted(line: string): Promise<void> {
    await until(`the replica has printed "${line}"`, () => this.lines.includes(line));
  }

  /** Returns the CPU time of all its threads in milliseconds, and how many locks it has lost. */
  async measureUsage(): Promise<{ readonly cpuMs: number; readonly lost: number }> {
    return (await this.request({ type: 'costs' } satisfies Command)) as never;
  }
}
