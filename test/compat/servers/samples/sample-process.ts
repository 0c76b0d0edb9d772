import { join } from 'node:path';
import { afterAll, beforeAll } from '@jest/globals';
import { TestProcess } from '../../../support/processes/test-process.js';
import { ROOT } from '../../../support/repository/source.js';
import { NonRetryableError, until } from '../../../support/time/until.js';

/**
 * An application in a process of its own, which gets the URLs of its servers as variables. Its name is the folder of a
 * sample, or the path in the repository of a file that exports an `AppModule`.
 */
export class SampleProcess extends TestProcess {
  private constructor(
    readonly name: string,
    env: NodeJS.ProcessEnv,
    imports: readonly string[],
  ) {
    // No colours, and a free port.
    const common = { NO_COLOR: '1', PORT: '0' };
    const [program, args] = name.endsWith('.module.ts')
      ? [join(import.meta.dirname, 'module.process.ts'), [join(ROOT, name)]]
      : [join(ROOT, 'sample', name, 'src/main.ts'), []];
    super(program, args, { env: { ...common, ...env }, imports });
  }

  /** Starts a sample. Resolves when it has printed that it is ready. */
  static async start(
    name: string,
    env: NodeJS.ProcessEnv = {},
    imports: readonly string[] = [],
  ): Promise<SampleProcess> {
    const sample = new SampleProcess(name, env, imports);
    try {
      const isReady = (): boolean => {
        if (!sample.isAlive) throw new NonRetryableError(`${name} ended`);
        return sample.lines.some((line) => line.startsWith('ready'));
      };
      await until(`${name} is ready`, isReady);
      return sample;
    } catch (error) {
      await sample.stop('SIGKILL');
      throw new Error(`${(error as Error).message}. Its output:\n${sample.lines.join('\n')}`, { cause: error });
    }
  }

  /** The URL that the sample printed. */
  get url(): string {
    const [url] = /\S+:\/\/\S+/.exec(this.lines.find((line) => line.startsWith('ready'))!) ?? [];
    if (url === undefined) throw new Error(`${this.name} printed no URL`);
    return url;
  }

  /** Ends the process, by default with SIGTERM, as a platform does before it starts a new version. */
  override async stop(signal: NodeJS.Signals = 'SIGTERM'): Promise<void> {
    await super.stop(signal).catch(async (error: unknown) => {
      await super.stop();
      throw error;
    });
  }
}

/** Runs two replicas of a sample during the tests of a `describe`. Returns a list that has them by then. */
export function useTwoReplicas(name: string, getEnv: () => NodeJS.ProcessEnv): SampleProcess[] {
  const replicas: SampleProcess[] = [];
  beforeAll(() => Promise.all([1, 2].map(async () => replicas.push(await SampleProcess.start(name, getEnv())))));
  afterAll(() => Promise.all(replicas.map((replica) => replica.stop())));
  return replicas;
}
