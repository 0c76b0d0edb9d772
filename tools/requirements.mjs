// Lists the servers and programs that the tests need, and finds them on this machine. This file installs nothing:
// tools/setup.mjs does that.
import { spawnSync } from 'node:child_process';
import { existsSync, readdirSync, realpathSync } from 'node:fs';
import { homedir } from 'node:os';
import { delimiter, dirname, join } from 'node:path';

// This is the first module that every command loads, and the next statement already needs a recent version.
if (process.versions.node.localeCompare('20.19', 'en', { numeric: true }) < 0) {
  console.error(`This project needs Node.js 20.19 or newer. This is Node.js ${process.version}.`);
  process.exit(1);
}

export const ROOT = dirname(import.meta.dirname);

/** The folder for the state of the set-up in this clone. `npm ci` removes it. */
export const SETUP_FOLDER = join(ROOT, 'node_modules/.cache/setup');

/** The folder for what the set-up and the tests download or compile. All clones share it, and it is safe to delete. */
export const CACHE_FOLDER = join(
  process.env.XDG_CACHE_HOME || join(homedir(), '.cache'),
  'nestjs-locked',
  `${process.platform}-${process.arch}`,
);

/** The versions of the programs that the set-up downloads. */
export const ETCD_VERSION = '3.5.16';
export const MONGODB_VERSION = '8.3.7';
export const MYSQL_VERSION = '8.4.2';
export const SQLITE_NODE_VERSION = '24.24.0';

/**
 * The folder of a second Node.js, for the tests of `node:sqlite` when the running version does not have that module.
 */
export const SQLITE_NODE_FOLDER = join(CACHE_FOLDER, `node-${SQLITE_NODE_VERSION}`);

/** The folder with the files of the etcd package of Debian 13. Debian 12 and conda-forge have only etcd 3.4. */
export const ETCD_FOLDER = join(CACHE_FOLDER, `etcd-${ETCD_VERSION}`);

/** The folder for the output of the steps of the set-up that have failed. */
export const LOG_FOLDER = join(SETUP_FOLDER, 'logs');

/** The output of a failed compilation of the ZooKeeper driver. While this file exists, the set-up does not retry. */
export const DRIVER_FAILURE_LOG = join(LOG_FOLDER, `zookeeper-driver-${process.version}.log`);

/** The folder of the ZooKeeper driver, and the files that bin/build-zookeeper.js makes in it. */
export const DRIVER_FOLDER = join(ROOT, 'node_modules/zookeeper');
export const DRIVER_FILES = ['build/Release/zookeeper.node', 'build/close-on-exec'];

/** The class path of ZooKeeper. The default is that of the Debian package, with a logger for the server's errors. */
export const zooKeeperClassPath =
  process.env.ZOOKEEPER_CLASSPATH ?? '/usr/share/java/zookeeper.jar:/usr/share/java/slf4j-simple.jar';

/** Whether this is a CI run, in which a missing server or a skipped test is a failure. */
export const isCi = !['', '0', 'false'].includes(process.env.CI ?? '');

// The names of the requirements that the set-up treats specially.
export const ETCD = 'etcd 3.5 or newer';
export const MONGODB = `MongoDB ${MONGODB_VERSION}`;
export const MYSQL = `MySQL ${MYSQL_VERSION}`;
export const SQLITE_NODE = 'Node.js with node:sqlite';
export const ZOOKEEPER_DRIVER = 'the native ZooKeeper driver';
export const ZOOKEEPER_SERVER = 'ZooKeeper 3.6 or newer with Java';

const CONDA_HINT = 'The set-up installs it with micromamba.';

/**
 * Everything that some test needs, by the name that messages use. `isMet` checks this machine. `apt` and `brew` are the
 * packages that provide the requirement, and `hint` is printed when it is missing. `aptHint` is only for apt.
 */
const REQUIREMENTS = {
  bash: { isMet: () => hasPrograms('bash'), apt: ['bash'] },
  'Redis 7 or newer': {
    isMet: () => hasVersion('redis-server', '7.0'),
    apt: ['redis-server'],
    brew: ['redis'],
    aptHint: 'Debian 12 and Ubuntu 24.04 are the first releases that have Redis 7.',
  },
  'PostgreSQL 14 or newer': { isMet: hasPostgres, apt: ['postgresql'], brew: ['postgresql@17'] },
  [ZOOKEEPER_SERVER]: {
    isMet: hasZooKeeper,
    apt: ['libzookeeper-java', 'default-jre-headless'],
    brew: ['zookeeper'],
    hint: 'Unless it is a Debian package, put java on the PATH, and set ZOOKEEPER_CLASSPATH to the jar files.',
  },
  [ZOOKEEPER_DRIVER]: {
    isMet: hasZooKeeperDriver,
    apt: ['python3', 'make', 'g++'],
    hint: 'The next run compiles the driver, if ZooKeeper, python3, make and g++ are installed.',
  },
  'a C compiler': { isMet: () => hasPrograms('cc'), apt: ['g++'] },
  [SQLITE_NODE]: { isMet: () => findNodeWithSqlite() !== undefined, hint: 'Use Node.js 22.13 or newer.' },
  MariaDB: { isMet: () => hasPrograms('mariadbd'), apt: ['mariadb-server'], brew: ['mariadb'] },
  [ETCD]: {
    isMet: () => hasVersion('etcd', '3.5'),
    brew: ['etcd'],
    hint: 'On Debian, the set-up downloads etcd. On other systems, put etcd 3.5 or newer on the PATH.',
  },
  [MONGODB]: { isMet: () => existsSync(getCondaFolder('mongodb', MONGODB_VERSION)), hint: CONDA_HINT },
  [MYSQL]: { isMet: () => existsSync(getCondaFolder('mysql-server', MYSQL_VERSION)), hint: CONDA_HINT },
  PgBouncer: { isMet: () => hasPrograms('pgbouncer'), apt: ['pgbouncer'], brew: ['pgbouncer'] },
  nginx: { isMet: () => hasPrograms('nginx'), apt: ['nginx-light'], brew: ['nginx'] },
  Prometheus: { isMet: () => hasPrograms('prometheus', 'promtool'), apt: ['prometheus'], brew: ['prometheus'] },
  Chromium: { isMet: () => hasPrograms('chromium'), apt: ['chromium'] },
  Spin: { isMet: () => hasPrograms('spin'), apt: ['spin'], brew: ['spin'] },
  OpenSSL: { isMet: () => hasPrograms('openssl'), apt: ['openssl'] },
  curl: { isMet: () => hasPrograms('curl'), apt: ['curl'] },
  micromamba: {
    isMet: () => hasPrograms('micromamba'),
    brew: ['micromamba'],
    hint: 'See https://mamba.readthedocs.io for its installation.',
  },
};

/** The requirements of all tests. */
export const ALL_REQUIREMENTS = Object.keys(REQUIREMENTS);

/** The requirements of the jest projects of `npm test` that need a server. */
export const PROJECT_REQUIREMENTS = {
  redis: ['bash', 'Redis 7 or newer'],
  zookeeper: ['bash', ZOOKEEPER_SERVER, ZOOKEEPER_DRIVER],
  postgres: ['bash', 'PostgreSQL 14 or newer'],
};

/** Returns the given requirements that this machine does not meet. */
export function findMissing(names) {
  return [...new Set(names)].filter((name) => !REQUIREMENTS[name].isMet());
}

/** Returns the Debian packages that provide the given requirements. */
export function listDebianPackages(names) {
  return [...new Set(names.flatMap((name) => REQUIREMENTS[name].apt ?? []))];
}

/**
 * Returns one line that names a missing requirement, and says how to get it.
 *
 * @param system A value of `process.platform`, or `'debian'`, which includes Ubuntu. Default: this system.
 */
export function describeMissing(name, system = existsSync('/etc/debian_version') ? 'debian' : process.platform) {
  // The tests control their servers with POSIX signals, so it would not help to install one.
  if (system === 'win32') return `The tests that need ${name} do not run on Windows. Run them in WSL.`;
  if (name === ZOOKEEPER_DRIVER && existsSync(DRIVER_FAILURE_LOG)) {
    return `${name} did not compile. To try again, read and then delete ${DRIVER_FAILURE_LOG}`;
  }
  const { apt, aptHint, brew, hint } = REQUIREMENTS[name];
  const remedies = [
    system === 'darwin' && brew && `Run "brew install ${brew.join(' ')}".`,
    system === 'debian' && apt && `Run "sudo apt-get install ${apt.join(' ')}".`,
    system === 'debian' && aptHint,
    hint,
  ];
  return `${name} is not installed. ${remedies.filter(Boolean).join(' ') || 'Install it, and put it on the PATH.'}`;
}

/** Returns the path of a program. @throws if the program is not installed. */
export function requireProgram(name) {
  const path = findProgram(name);
  if (path === undefined) throw new Error(`${name} is not installed. "npm run setup" installs it, or says how.`);
  return path;
}

/** Returns the path of a Node.js that has `node:sqlite`, preferably the running one. @throws if there is none. */
export function requireNodeWithSqlite() {
  const path = findNodeWithSqlite();
  if (path === undefined) throw new Error('No Node.js with node:sqlite is installed. "npm run setup" installs one.');
  return path;
}

/** Returns the folder of a conda-forge package, which exists as soon as the package is completely installed. */
export function getCondaFolder(name, version) {
  return join(CACHE_FOLDER, `${name}-${version}`);
}

/** Returns whether all of these programs are installed. */
export function hasPrograms(...names) {
  return names.every((name) => findProgram(name) !== undefined);
}

/** Returns the real path of a program on the PATH, or in a folder in which package managers put it outside the PATH. */
function findProgram(name) {
  const otherFolders = {
    bash: ['/bin'],
    postgres: listPostgresFolders(),
    mariadbd: ['/usr/sbin'],
    pgbouncer: ['/usr/sbin'],
    nginx: ['/usr/sbin'],
  };
  // The downloaded etcd comes first, because the one on the PATH may be too old.
  const folders = [
    join(ETCD_FOLDER, 'usr/bin'),
    ...(process.env.PATH ?? '').split(delimiter),
    ...(otherFolders[name] ?? []),
  ];
  const path = folders.map((folder) => join(folder, name)).find((candidate) => existsSync(candidate));
  // PostgreSQL's initdb is beside the real file. Other programs, such as redis-server, depend on the name of their
  // link.
  return name === 'postgres' && path !== undefined ? realpathSync(path) : path;
}

/** Returns the folders of the PostgreSQL versions of Debian and Homebrew, the newest first. */
function listPostgresFolders() {
  return ['/usr/lib/postgresql', '/opt/homebrew/opt', '/usr/local/opt'].flatMap((parent) =>
    (existsSync(parent) ? readdirSync(parent) : [])
      .filter((name) => /^(postgresql@)?\d+$/.test(name))
      .toSorted((a, b) => b.localeCompare(a, 'en', { numeric: true }))
      .map((name) => join(parent, name, 'bin')),
  );
}

/** Returns whether a program is installed, and reports this version or a newer one. */
function hasVersion(name, oldest) {
  const path = findProgram(name);
  if (path === undefined) return false;
  const { stdout } = spawnSync(path, ['--version'], { encoding: 'utf8' });
  const [version = '0'] = /\d+\.\d+/.exec(stdout ?? '') ?? [];
  return version.localeCompare(oldest, 'en', { numeric: true }) >= 0;
}

function hasPostgres() {
  if (!hasVersion('postgres', '14.0')) return false;
  // PostgreSQL refuses to run as root, so root starts it as the user that the Debian package creates.
  return process.getuid?.() !== 0 || succeeds('/usr/bin/id', 'postgres');
}

function hasZooKeeper() {
  // This class, which prints the version, was added in ZooKeeper 3.6.
  return succeeds('java', '-cp', zooKeeperClassPath, 'org.apache.zookeeper.version.VersionInfoMain');
}

function hasZooKeeperDriver() {
  // On Linux, the tests need the build whose sockets no child process inherits. Elsewhere, a prebuilt driver will do.
  if (process.platform === 'linux' && !DRIVER_FILES.every((file) => existsSync(join(DRIVER_FOLDER, file))))
    return false;
  return succeeds(process.execPath, '--eval', "require('zookeeper')");
}

function findNodeWithSqlite() {
  if (process.getBuiltinModule('node:sqlite') !== undefined) return process.execPath;
  const path = join(SQLITE_NODE_FOLDER, 'node_modules/node/bin/node');
  return existsSync(path) ? path : undefined;
}

/** Returns whether a command, run in the root of the clone, exits with 0. */
export function succeeds(command, ...args) {
  return spawnSync(command, args, { cwd: ROOT, stdio: 'ignore' }).status === 0;
}
