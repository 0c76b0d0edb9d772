// Runs the checks of the project, and stops after the first part that fails. The last line is `N passed, N failed`.
//
//   node tools/test.mjs unit|everyday|slow|all [path…]
//
// With paths, it runs only the tests whose path contains one of them, without lint, types and samples.
import { spawn, spawnSync } from 'node:child_process';
import { existsSync, mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join, relative } from 'node:path';

const root = dirname(import.meta.dirname);
const JEST = ['--experimental-vm-modules', '--disable-warning=ExperimentalWarning', 'node_modules/jest/bin/jest.js'];
const EVERYDAY = ['unit', 'everyday', 'zookeeper'];
const SPEEDS = { everyday: EVERYDAY, slow: ['slow', 'alone'], all: [...EVERYDAY, 'slow', 'alone'] };
/** For files that do not load the driver of ZooKeeper. A process for each file would take a second more for each. */
const REUSE_PROCESSES = '--workerIdleMemoryLimit=400MB';
const BACKENDS = ['redis', 'zookeeper', 'postgres', 'etcd', 'shared-memory'];

/** The failure of a part that has already reported its reason. */
class Failure extends Error {}

const parts = [];
const files = [];
let passed = 0;
let failed = 0;

const [speed, ...paths] = process.argv.slice(2);
try {
  await run();
} catch (error) {
  if (!(error instanceof Failure)) throw error;
  failed ||= 1;
}
process.exitCode = failed > 0 ? 1 : 0;
report();

async function run() {
  const dependencies = () => part('dependencies', () => node('tools/prepare.mjs', 'install'));
  if (speed === 'unit') {
    await dependencies();
    return part('unit tests', () => jest(['unit'], paths, REUSE_PROCESSES));
  }
  const hasChecks = speed !== 'slow' && paths.length === 0;
  await both(
    () => part('servers', () => node('tools/servers.mjs', speed === 'everyday' ? 'everyday' : 'slow')),
    async () => {
      await dependencies();
      if (hasChecks) await both(drivers, checks);
      else await drivers();
    },
  );
  if (paths.length > 0) return part('tests', () => jest(SPEEDS[speed], paths));
  if (speed !== 'slow') await everyday();
  if (speed !== 'everyday') await slow();
}

async function drivers() {
  await part('drivers', () => node('tools/servers.mjs', 'node-with-sqlite', 'zookeeper-driver'));
}

async function checks() {
  await both(
    () => part('format', () => script('format:check')),
    async () => {
      await part('lint', () => script('lint'));
      await part('types', () => script('typecheck'));
      await part('build', () => script('build'));
      await part('all specs have a project', everySpecMatches);
    },
  );
}

async function everyday() {
  await both(
    () => part('tests', () => jest(['unit', 'everyday'], [], REUSE_PROCESSES)),
    () => part('tests on ZooKeeper', () => jest(['zookeeper'], [], '--maxWorkers=1')),
  );
  await part('ticket sale', () => node('tools/start.mjs'));
}

async function slow() {
  await part('slow tests that run alone', () => jest(['alone'], [], '--maxWorkers=1'));
  await part('slow tests', () => jest(['slow']));
  for (const backend of BACKENDS) {
    await part(`ticket sale on ${backend}`, () => node('tools/start.mjs', '--backend', backend, '--processes', '4'));
  }
}

async function part(name, work) {
  console.log(`\n== ${name}`);
  const start = performance.now();
  let verdict = 'FAILED';
  try {
    await work();
    verdict = 'ok';
  } finally {
    const seconds = (performance.now() - start) / 1_000;
    parts.push({ name, seconds });
    console.log(`== ${name}: ${verdict} in ${seconds.toFixed(1)} s`);
  }
}

/** Runs both functions and waits for both, so that nothing keeps running after a failure. */
async function both(...works) {
  const results = await Promise.allSettled(works.map((work) => work()));
  for (const { reason } of results) if (reason !== undefined) throw reason;
}

async function node(...args) {
  if (!(await succeeds(process.execPath, args))) throw new Failure();
}

async function script(name) {
  if (!(await succeeds('npm', ['run', '--silent', name]))) throw new Failure();
}

function succeeds(command, args) {
  // The timeout makes a part fail that hangs.
  const child = spawn(command, args, { cwd: root, stdio: 'inherit', timeout: 60 * 60_000, killSignal: 'SIGKILL' });
  return new Promise((resolve) => {
    child.on('error', () => resolve(false));
    child.on('exit', (code) => resolve(code === 0));
  });
}

async function jest(projects, patterns = [], ...options) {
  const folder = mkdtempSync(join(tmpdir(), 'nestjs-locked-'));
  try {
    const output = join(folder, 'jest.json');
    const args = [...JEST, '--json', `--outputFile=${output}`, ...options, '--selectProjects', ...projects];
    const ok = await succeeds(process.execPath, [...args, '--', ...patterns]);
    const failures = existsSync(output) ? count(JSON.parse(readFileSync(output, 'utf8'))) : 0;
    if (!ok || failures > 0) throw new Failure();
  } finally {
    rmSync(folder, { recursive: true, force: true });
  }
}

/**
 * Adds the results of a jest report to the totals. Returns how many tests failed. In CI, a skipped test counts as
 * failed.
 */
function count({ numPassedTests, numFailedTests, numRuntimeErrorTestSuites, testResults }) {
  let failures = numFailedTests + numRuntimeErrorTestSuites;
  for (const { name, startTime, endTime, assertionResults } of testResults) {
    files.push({ name: relative(root, name), seconds: (endTime - startTime) / 1_000 });
    for (const { fullName, status } of assertionResults) {
      if (status === 'passed' || status === 'failed') continue;
      console.log(`not run (${status}): ${fullName}`);
      if (process.env.CI) failures += 1;
    }
  }
  passed += numPassedTests;
  failed += failures;
  return failures;
}

/** Checks that a jest project matches every spec file, because jest would silently ignore the others. */
function everySpecMatches() {
  const { stdout } = spawnSync(process.execPath, [...JEST, '--listTests'], { cwd: root, encoding: 'utf8' });
  const matched = new Set(stdout.split('\n').map((path) => relative(root, path)));
  const specs = readdirSync(join(root, 'test'), { recursive: true })
    .map((name) => join('test', name))
    .filter((path) => /\.(spec|test)\b[^/]*$/.test(path) && !path.endsWith('.test-d.ts'));
  const missed = specs.filter((path) => !matched.has(path));
  for (const path of missed) console.log(`no jest project matches ${path}`);
  failed += missed.length;
  if (missed.length > 0) throw new Failure();
}

function report() {
  const line = ({ name, seconds }) => `${seconds.toFixed(1)} s ${name}`;
  const slowest = files.toSorted((a, b) => b.seconds - a.seconds).slice(0, 5);
  console.log(`\nparts: ${parts.map(line).join(', ')}`);
  if (slowest.length > 0) console.log(`slowest files: ${slowest.map(line).join(', ')}`);
  console.log(`\n${passed} passed, ${failed} failed`);
}
