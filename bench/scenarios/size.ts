import { execFileSync } from 'node:child_process';
import { cpSync, mkdirSync, mkdtempSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { basename, join } from 'node:path';
import { borrowPackages, pack, packClone } from '../../test/package/installation.js';
import { ROOT } from '../../test/support/source.js';
import { readCommit, formatEstimate, formatNumber, type Scenario, checkTarget } from '../page.js';
import { estimate, runRounds, ratio } from '../rounds.js';

/** The package has to stay smaller than it was at this commit. */
const BASELINE_COMMIT = 'b6f26b6';

/** Prints what the import of the main entry costs in a new process. An application has loaded Nest before. */
const IMPORT = `
import '@nestjs/common';
import '@nestjs/core';
import { statSync } from 'node:fs';
import { Session } from 'node:inspector';

const start = performance.now();
await import('nestjs-locked');
const ms = performance.now() - start;

// A debugger is told of all scripts that are loaded.
const urls = [];
const session = new Session();
session.connect();
session.on('Debugger.scriptParsed', ({ params }) => urls.push(params.url));
session.post('Debugger.enable');
const own = urls.filter((url) => url.startsWith(new URL('node_modules/nestjs-locked/', import.meta.url).href));
const bytes = own.reduce((sum, url) => sum + statSync(new URL(url)).size, 0);
console.log(JSON.stringify({ ms, bytes, files: own.length }));
`;

type Figures = Readonly<Record<'ms' | 'bytes' | 'files' | 'tarball', number>>;

export const size: Scenario = {
  name: 'size',
  onRedis: false,
  async measure(_redisUrl, settings) {
    const folder = mkdtempSync(join(tmpdir(), 'nestjs-locked-size-'));
    try {
      const measurements = {
        now: install(join(folder, 'now'), pack),
        earlier: install(join(folder, 'earlier'), packBaseline),
      };
      const names = ['now', 'earlier'] as const;
      const samples = await runRounds(names, settings, async (name) => measurements[name]());
      const median = (name: keyof typeof measurements, what: keyof Figures) => estimate(samples(name, what)).value;
      const toEarlier = (what: keyof Figures) => ratio(samples('now', what), samples('earlier', what));
      const labels = { now: `now (${readCommit()})`, earlier: BASELINE_COMMIT };
      return {
        title: 'Size',
        text:
          `A new process of Node ${process.version} imports the main entry from the tarball, after it has loaded Nest. ` +
          `This commit and ${BASELINE_COMMIT} take turns, for ${settings.rounds} rounds. The package has no dependencies.`,
        chart: {
          title: 'Import of the main entry, ms',
          bars: Object.fromEntries(names.map((name) => [labels[name], median(name, 'ms')])),
        },
        rows: names.map((name) => ({
          commit: labels[name],
          'import, ms': formatEstimate(estimate(samples(name, 'ms'))),
          'loaded files': String(median(name, 'files')),
          'loaded code, kB': formatNumber(median(name, 'bytes') / 1_000),
          'tarball, kB': formatNumber(median(name, 'tarball') / 1_000),
        })),
        targets: [
          checkTarget(`Time of the import relative to ${BASELINE_COMMIT}`, toEarlier('ms'), '≤', 1),
          checkTarget(`Loaded code relative to ${BASELINE_COMMIT}`, toEarlier('bytes'), '≤', 1),
          checkTarget(`Tarball relative to ${BASELINE_COMMIT}`, toEarlier('tarball'), '≤', 1),
        ],
      };
    } finally {
      rmSync(folder, { recursive: true });
    }
  },
};

/** Unpacks a tarball in a new application. Returns the function that measures one import there. */
function install(application: string, packInto: (folder: string) => string): () => Figures {
  borrowPackages(application);
  const installed = join(application, 'node_modules/nestjs-locked');
  mkdirSync(installed);
  const tarball = packInto(installed);
  execFileSync('tar', ['-xzf', basename(tarball), '--strip-components=1'], { cwd: installed });
  writeFileSync(join(application, 'import.mjs'), IMPORT);
  return () => {
    const printed = execFileSync(process.execPath, ['import.mjs'], { cwd: application, encoding: 'utf8' });
    return { ...(JSON.parse(printed) as Figures), tarball: statSync(tarball).size };
  };
}

/** Builds and packs the earlier commit with its own settings, and with the compiler of this one. */
function packBaseline(folder: string): string {
  const clone = join(folder, '../../clone');
  borrowPackages(clone);
  const archive = execFileSync('git', ['archive', BASELINE_COMMIT], { cwd: ROOT, maxBuffer: Infinity });
  execFileSync('tar', ['-xf', '-'], { cwd: clone, input: archive });
  cpSync(join(ROOT, 'package-lock.json'), join(clone, 'package-lock.json'));
  return packClone(clone, folder);
}
