// Installs what a fresh clone needs, and does nothing if it is already installed.
//
//   node tools/setup.mjs packages    the npm packages
//   node tools/setup.mjs zookeeper   also ZooKeeper and its native driver
//   node tools/setup.mjs test        also the servers of "npm test"
//   node tools/setup.mjs all         also the servers and programs of "npm run test:all"
//
// Only root on Debian or Ubuntu gets system packages installed. A missing server is an error only in CI.
import { spawn } from 'node:child_process';
import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { availableParallelism } from 'node:os';
import { join } from 'node:path';
import {
  ALL_REQUIREMENTS,
  describeInstallation,
  findMissing,
  hasPrograms,
  isCi,
  listPackages,
  PROJECT_REQUIREMENTS,
  ROOT,
  SETUP_FOLDER,
  SQLITE_NODE_FOLDER,
} from './requirements.mjs';

const TARGETS = {
  packages: [],
  zookeeper: PROJECT_REQUIREMENTS.zookeeper,
  test: Object.values(PROJECT_REQUIREMENTS).flat(),
  all: ALL_REQUIREMENTS,
};
/** No dependency needs its install script at this point, and one of the scripts would send usage data. */
const NPM_OPTIONS = '--ignore-scripts --prefer-offline --no-audit --no-fund --loglevel=error';

const target = process.argv[2];
if (!Object.hasOwn(TARGETS, target)) {
  console.error(`Usage: node tools/setup.mjs ${Object.keys(TARGETS).join('|')}`);
  process.exit(2);
}

let missing = findMissing(TARGETS[target]);
const [hasPackages] = await Promise.all([installNpmPackages(), installSystemPackages()]);
if (!hasPackages) process.exit(1);
await Promise.all([buildZooKeeperDriver(), installNodeWithSqlite()]);

if (missing.length > 0) missing = findMissing(missing);
if (missing.length > 0) {
  console.error([`setup: not installed: ${missing.join(', ')}`, ...describeInstallation(missing)].join('\n'));
  if (isCi) {
    console.error('setup: CI is set, so no test may be left out.');
    process.exit(1);
  }
}

/** Runs `npm ci` unless it has already run for this lockfile. Returns whether the packages are installed. */
async function installNpmPackages() {
  const lockfile = readFileSync(join(ROOT, 'package-lock.json'), 'utf8');
  const installedLockfile = join(SETUP_FOLDER, `package-lock.${process.platform}-${process.arch}.json`);
  if (existsSync(installedLockfile) && readFileSync(installedLockfile, 'utf8') === lockfile) return true;
  if (!(await runStep('installing the npm packages', `npm ci --include=dev ${NPM_OPTIONS}`))) return false;
  mkdirSync(SETUP_FOLDER, { recursive: true });
  writeFileSync(installedLockfile, lockfile);
  // npm ci has also removed the compiled driver and the second Node.js.
  missing = findMissing(TARGETS[target]);
  return true;
}

async function installSystemPackages() {
  if (process.getuid?.() !== 0 || !hasPrograms('apt-get')) return;
  const packages = listPackages(missing, 'apt').filter((name) => !(isBuildTool(name) && hasPrograms(name)));
  if (packages.length === 0) return;
  const install = 'apt-get install --yes --no-install-recommends -o DPkg::Lock::Timeout=600';
  const command = `apt-get update; ${install} ${packages.join(' ')}`;
  await runStep(`installing ${packages.join(', ')}`, command, { DEBIAN_FRONTEND: 'noninteractive' });
}

function isBuildTool(name) {
  return listPackages(['the native ZooKeeper driver'], 'apt').includes(name);
}

async function buildZooKeeperDriver() {
  if (!missing.includes('the native ZooKeeper driver')) return;
  if (!hasPrograms('python3', 'make', 'g++') || findMissing(['ZooKeeper and Java']).length > 0) return;
  const parallel = { JOBS: 'max', MAKEFLAGS: `-j${availableParallelism()}` };
  await runStep('compiling the ZooKeeper driver', 'npm rebuild zookeeper --foreground-scripts', parallel);
}

async function installNodeWithSqlite() {
  if (!missing.includes('Node.js with node:sqlite')) return;
  mkdirSync(SQLITE_NODE_FOLDER, { recursive: true });
  // The npm packages with these names contain the Node.js binaries.
  const name = `node@npm:node-${process.platform}-${process.arch}@24`;
  const command = `npm install --prefix="${SQLITE_NODE_FOLDER}" --no-save ${NPM_OPTIONS} ${name}`;
  await runStep('installing Node.js 24 for the tests on SQLite', command);
}

/** Runs a shell command, and resolves to whether it succeeded. Prints its output only if it fails. */
async function runStep(title, command, env = {}) {
  console.error(`setup: ${title}`);
  const options = { cwd: ROOT, shell: true, env: { ...process.env, ...env }, stdio: ['ignore', 'pipe', 'pipe'] };
  const child = spawn(command, options);
  const output = [];
  for (const stream of [child.stdout, child.stderr]) stream.on('data', (chunk) => output.push(chunk));
  const exitCode = await new Promise((resolve) => child.on('close', resolve));
  if (exitCode !== 0) console.error(`${Buffer.concat(output)}setup: this command failed: ${command}`);
  return exitCode === 0;
}
