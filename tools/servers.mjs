// Installs the servers, compilers and tools that the tests need, unless they are installed.
//
//   node tools/servers.mjs [everyday|slow|zookeeper-driver|node-with-sqlite]…
//
// `everyday` and `slow` are the programs of those tests. The other two steps need node_modules. Default: everything.
import { spawnSync } from 'node:child_process';
import { existsSync, mkdirSync, readdirSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';

/**
 * The class path of ZooKeeper. The default is that of Debian's package, with a logger, because ZooKeeper reports its
 * errors through it.
 */
export const zooKeeperClassPath =
  process.env.ZOOKEEPER_CLASSPATH ?? '/usr/share/java/zookeeper.jar:/usr/share/java/slf4j-simple.jar';

/** The Node that has node:sqlite, for tests with an older one. `npm ci` removes it. */
const sqliteNode = join(dirname(import.meta.dirname), 'node_modules/.prepared/node-with-sqlite');

/** Other versions of the servers, and the downloads of micromamba. `npm ci` removes them. */
const condaRoot = join(dirname(import.meta.dirname), 'node_modules/.prepared/conda');

/** The programs that the tests start, with their Debian packages, and the folders outside of PATH in which those are. */
const PROGRAMS = {
  'redis-server': { packages: ['redis-server'] },
  postgres: { packages: ['postgresql'], folders: postgresFolders },
  mariadbd: { packages: ['mariadb-server'], folders: () => ['/usr/sbin'] },
  etcd: { packages: ['etcd-server'] },
  pgbouncer: { packages: ['pgbouncer'], folders: () => ['/usr/sbin'] },
  ZooKeeper: { packages: ['libzookeeper-java', 'default-jre-headless'], isInstalled: isZooKeeperInstalled },
  // These three build the driver of ZooKeeper, and a library in C with which some tests set the clock of a process.
  python3: { packages: ['python3'] },
  make: { packages: ['make'] },
  'g++': { packages: ['g++'] },
  spin: { packages: ['spin'], isForSlowTests: true },
  nginx: { packages: ['nginx-light'], folders: () => ['/usr/sbin'], isForSlowTests: true },
  chromium: { packages: ['chromium'], isForSlowTests: true },
  prometheus: { packages: ['prometheus'], isForSlowTests: true },
};

if (process.argv[1] === import.meta.filename) {
  const names = Object.keys(PROGRAMS);
  const steps = {
    everyday: () => ensurePrograms(names.filter((name) => !PROGRAMS[name].isForSlowTests)),
    slow: () => ensurePrograms(names),
    'zookeeper-driver': ensureZooKeeperDriver,
    'node-with-sqlite': ensureNodeWithSqlite,
  };
  const chosen = process.argv.length > 2 ? process.argv.slice(2) : Object.keys(steps).slice(1);
  process.exitCode = chosen.every((step) => steps[step]()) ? 0 : 1;
}

/** Returns whether these programs are installed. As root on Debian, it first installs all that are missing, in one go. */
function ensurePrograms(names) {
  const missing = () => names.filter((name) => !(PROGRAMS[name].isInstalled?.() ?? pathOf(name) !== undefined));
  const packages = () => missing().flatMap((name) => PROGRAMS[name].packages);
  if (missing().length === 0) return true;
  if (process.getuid?.() === 0 && runs('apt-get', '--version')) {
    console.error(`servers: installing ${packages().join(', ')}`);
    const env = { ...process.env, DEBIAN_FRONTEND: 'noninteractive' };
    const aptGet = (...args) => spawnSync('apt-get', args, { env, stdio: ['ignore', 'ignore', 'inherit'] });
    aptGet('update');
    aptGet('install', '-oDPkg::Lock::Timeout=600', '--yes', '--no-install-recommends', ...packages());
    if (missing().length === 0) return true;
  }
  console.error(`servers: install ${missing().join(', ')} (Debian: apt-get install ${packages().join(' ')}).`);
  if (missing().includes('ZooKeeper')) console.error('servers: if ZooKeeper is installed, set ZOOKEEPER_CLASSPATH.');
  return false;
}

/** Returns the path of a program. @throws if it is not installed. */
export function programOf(name) {
  const path = pathOf(name);
  if (path === undefined)
    throw new Error(`${name} is not installed. Run node tools/servers.mjs, which installs it or says how.`);
  return path;
}

function pathOf(name) {
  const folders = [...(PROGRAMS[name].folders?.() ?? []), ...(process.env.PATH ?? '').split(':')];
  return folders.map((folder) => join(folder, name)).find((path) => existsSync(path));
}

/** Returns the folders of all installed versions, the newest first, because Debian installs them side by side. */
function postgresFolders() {
  const root = '/usr/lib/postgresql';
  const versions = existsSync(root) ? readdirSync(root).filter((version) => /^\d+$/.test(version)) : [];
  return versions.toSorted((a, b) => b - a).map((version) => join(root, version, 'bin'));
}

/** Returns whether Java and ZooKeeper are installed. */
function isZooKeeperInstalled() {
  return runs('java', '-version') && existsSync(zooKeeperClassPath.split(':')[0]);
}

/**
 * Returns whether the driver of ZooKeeper is built for this version of Node. Builds it if necessary, because
 * dependencies are installed without their scripts.
 */
function ensureZooKeeperDriver() {
  const cwd = dirname(import.meta.dirname);
  const loads = () =>
    spawnSync(process.execPath, ['-e', "require('zookeeper')"], { cwd, stdio: 'ignore' }).status === 0;
  if (loads()) return true;
  if (!ensurePrograms(['python3', 'make', 'g++'])) return false;
  console.error('servers: building the driver of ZooKeeper');
  const command = 'npm rebuild zookeeper --foreground-scripts --loglevel=error';
  const { stdout, stderr } = spawnSync(command, {
    cwd,
    shell: true,
    encoding: 'utf8',
    stdio: ['ignore', 'pipe', 'pipe'],
  });
  if (loads()) return true;
  console.error(`${stdout}${stderr}servers: the driver of ZooKeeper cannot be built.`);
  return false;
}

/** Returns the path of a Node that has node:sqlite: the running one if possible. @throws if none is installed. */
export function nodeWithSqlite() {
  if (process.getBuiltinModule('node:sqlite') !== undefined) return process.execPath;
  const path = join(sqliteNode, 'node_modules/node/bin/node');
  if (existsSync(path)) return path;
  throw new Error('No Node with node:sqlite is installed. Run node tools/servers.mjs, which installs it.');
}

/** Returns whether there is a Node that has node:sqlite. Installs Node 24 from npm if the running one is older. */
function ensureNodeWithSqlite() {
  const works = () => {
    try {
      return runs(nodeWithSqlite(), '--version');
    } catch {
      return false;
    }
  };
  if (works()) return true;
  console.error('servers: installing Node 24, for the tests on SQLite');
  // The npm packages of this name have the binaries of Node.
  const name = `node@npm:node-${process.platform}-${process.arch}@24`;
  mkdirSync(sqliteNode, { recursive: true });
  const options = ['--ignore-scripts', '--no-audit', '--no-fund', '--no-save', '--loglevel=error'];
  spawnSync('npm', ['install', `--prefix=${sqliteNode}`, ...options, name], { stdio: ['ignore', 'ignore', 'inherit'] });
  if (works()) return true;
  console.error(`servers: Node 24 cannot be installed from npm as ${name}. Run the tests with Node 22.13 or newer.`);
  return false;
}

/**
 * Returns the folder in which this version of a package of conda-forge is installed, with its programs in `bin`.
 * Installs it first if necessary. @throws if micromamba is missing or fails.
 */
export function fromCondaForge(name, version) {
  const folder = join(condaRoot, `${name}-${version}`);
  const stamp = join(folder, 'complete');
  if (existsSync(stamp)) return folder;
  if (!runs('micromamba', '--version'))
    throw new Error(`Install micromamba, with which the tests get ${name} ${version} from conda-forge.`);
  const place = [`--root-prefix=${condaRoot}`, `--prefix=${folder}`];
  const args = ['create', '--yes', '--quiet', ...place, '--override-channels', '--channel=conda-forge'];
  const options = { encoding: 'utf8', timeout: 540_000 };
  const { status, stdout, stderr } = spawnSync('micromamba', [...args, `${name}=${version}`], options);
  if (status !== 0) throw new Error(`micromamba cannot install ${name} ${version}:\n${stdout}${stderr}`);
  writeFileSync(stamp, '');
  return folder;
}

function runs(command, ...args) {
  return spawnSync(command, args, { stdio: 'ignore' }).status === 0;
}
