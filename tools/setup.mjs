// Installs what a fresh clone needs, and does nothing if it is already installed.
//
//   node tools/setup.mjs packages    the npm packages
//   node tools/setup.mjs zookeeper   also ZooKeeper and its native driver
//   node tools/setup.mjs test        also the servers of "npm test"
//   node tools/setup.mjs all         also the servers and programs of all other tests
//
// Only root on Debian or Ubuntu gets system packages installed. A missing server is an error only in CI.
import { spawnSync } from 'node:child_process';
import { cpSync, existsSync, mkdirSync, mkdtempSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { availableParallelism } from 'node:os';
import { join } from 'node:path';
import {
  ALL_REQUIREMENTS,
  CACHE_FOLDER,
  describeInstallation,
  DRIVER_FAILURE_LOG,
  ETCD,
  ETCD_FOLDER,
  ETCD_VERSION,
  findMissing,
  hasPrograms,
  isCi,
  listPackages,
  MONGODB,
  MONGODB_VERSION,
  MYSQL,
  MYSQL_VERSION,
  PROJECT_REQUIREMENTS,
  ROOT,
  SETUP_FOLDER,
  SQLITE_NODE,
  SQLITE_NODE_FOLDER,
  SQLITE_NODE_VERSION,
  ZOOKEEPER_DRIVER,
  ZOOKEEPER_SERVER,
} from './requirements.mjs';
import { runStep } from './run-step.mjs';

const TARGETS = {
  packages: [],
  zookeeper: PROJECT_REQUIREMENTS.zookeeper,
  test: Object.values(PROJECT_REQUIREMENTS).flat(),
  all: ALL_REQUIREMENTS,
};
/**
 * No dependency needs its install script at this point, and one of the scripts would send usage data. `--dry-run=false`
 * overrides the setting that `npm pack --dry-run` passes to its scripts.
 */
const NPM_OPTIONS = '--ignore-scripts --dry-run=false --prefer-offline --no-audit --no-fund --loglevel=error';

const target = process.argv[2];
if (!Object.hasOwn(TARGETS, target)) {
  console.error(`Usage: node tools/setup.mjs ${Object.keys(TARGETS).join('|')}`);
  process.exit(2);
}

const required = TARGETS[target];
const [hasPackages] = await Promise.all([installNpmPackages(), installSystemPackages(findMissing(required))]);
if (!hasPackages) process.exit(1);
await Promise.all([installZooKeeperDriver(), installNodeWithSqlite(), downloadEtcd()]);
await installCondaServer(MONGODB, 'mongodb', MONGODB_VERSION);
await installCondaServer(MYSQL, 'mysql-server', MYSQL_VERSION);

const missing = findMissing(required);
if (missing.length > 0) {
  console.error([`setup: not installed: ${missing.join(', ')}`, ...describeInstallation(missing)].join('\n'));
  if (isCi) {
    console.error('setup: CI is set, so no test may be left out.');
    process.exit(1);
  }
}

function isRequiredAndMissing(name) {
  return required.includes(name) && findMissing([name]).length > 0;
}

/** Runs `npm ci` unless it has already run for this lockfile. Returns whether the packages are installed. */
async function installNpmPackages() {
  const lockfile = readFileSync(join(ROOT, 'package-lock.json'), 'utf8');
  const installedLockfile = join(SETUP_FOLDER, `package-lock.${process.platform}-${process.arch}.json`);
  // `npm prune` removes the development dependencies, but not the copy of the lockfile.
  const isInstalled = [installedLockfile, join(ROOT, 'node_modules/jest')].every((path) => existsSync(path));
  if (isInstalled && readFileSync(installedLockfile, 'utf8') === lockfile) return true;
  const { isSuccess } = await runStep('setup: installing the npm packages', `npm ci --include=dev ${NPM_OPTIONS}`, {
    describeProgress: () => countInstalledPackages(JSON.parse(lockfile)),
  });
  if (!isSuccess) return false;
  mkdirSync(SETUP_FOLDER, { recursive: true });
  writeFileSync(installedLockfile, lockfile);
  return true;
}

/** Returns a text such as "120 of 700 packages". It leaves out optional ones, which may be for other systems. */
function countInstalledPackages({ packages }) {
  const folders = Object.keys(packages).filter((folder) => folder !== '' && !packages[folder].optional);
  const installed = folders.filter((folder) => existsSync(join(ROOT, folder, 'package.json')));
  return `${installed.length} of ${folders.length} packages`;
}

async function installSystemPackages(requirements) {
  if (process.getuid?.() !== 0 || !hasPrograms('apt-get')) return;
  // A requirement can be unmet although its package is installed, for example if the package is too old.
  const packages = listPackages(requirements, 'apt').filter((name) => !isDebianPackageInstalled(name));
  if (packages.length === 0) return;
  console.error(`setup: apt-get will install ${packages.join(', ')}`);
  const install = 'apt-get install --yes --no-install-recommends -o DPkg::Lock::Timeout=600';
  const command = `apt-get update; ${install} ${packages.join(' ')}`;
  await runStep('setup: installing system packages', command, { env: { DEBIAN_FRONTEND: 'noninteractive' } });
}

function isDebianPackageInstalled(name) {
  const { stdout } = spawnSync('dpkg-query', ['--show', '--showformat=${db:Status-Status}', name], {
    encoding: 'utf8',
  });
  return stdout === 'installed';
}

/** Compiles the native part of the driver, or copies it from the cache if another clone has compiled it. */
async function installZooKeeperDriver() {
  if (!isRequiredAndMissing(ZOOKEEPER_DRIVER) || existsSync(DRIVER_FAILURE_LOG)) return;
  const driver = join(ROOT, 'node_modules/zookeeper');
  const { version } = JSON.parse(readFileSync(join(driver, 'package.json'), 'utf8'));
  const cached = join(CACHE_FOLDER, `zookeeper-driver-${version}-node-${process.version}`);
  const binary = 'build/Release/zookeeper.node';
  if (existsSync(cached)) cpSync(join(cached, binary), join(driver, binary));
  if (!isRequiredAndMissing(ZOOKEEPER_DRIVER)) return;
  if (!hasPrograms('python3', 'make', 'g++') || isRequiredAndMissing(ZOOKEEPER_SERVER)) return;
  const command = 'npm rebuild zookeeper --foreground-scripts --ignore-scripts=false';
  const parallel = { JOBS: 'max', MAKEFLAGS: `-j${availableParallelism()}` };
  const { isSuccess, output } = await runStep('setup: compiling the ZooKeeper driver', command, { env: parallel });
  if (!isSuccess) return writeFileSync(DRIVER_FAILURE_LOG, output);
  await addToCache(cached, (folder) => {
    cpSync(join(driver, binary), join(folder, binary));
    return true;
  });
}

async function installNodeWithSqlite() {
  if (!isRequiredAndMissing(SQLITE_NODE)) return;
  // The npm packages with these names contain the Node.js binaries.
  const name = `node@npm:node-${process.platform}-${process.arch}@${SQLITE_NODE_VERSION}`;
  await addToCache(SQLITE_NODE_FOLDER, async (folder) => {
    const command = `npm install --prefix="${folder}" --no-save ${NPM_OPTIONS} ${name}`;
    return (await runStep(`setup: installing Node.js ${SQLITE_NODE_VERSION} for the tests on SQLite`, command))
      .isSuccess;
  });
}

/**
 * Unpacks the etcd of Debian 13 from the Debian mirror of this machine. apt checks the signature of the package. It
 * works with its own lists here, so this needs no root and changes nothing on the system.
 */
async function downloadEtcd() {
  if (!isRequiredAndMissing(ETCD) || !hasPrograms('apt-get')) return;
  const query = ['indextargets', '--no-release-info', '--format', '$(REPO_URI)'];
  const mirror = /^\S+\/debian\/$/m.exec(spawnSync('apt-get', query, { encoding: 'utf8' }).stdout)?.[0];
  if (mirror === undefined) return;
  await addToCache(ETCD_FOLDER, async (folder) => {
    const state = join(folder, 'apt');
    mkdirSync(join(state, 'lists/partial'), { recursive: true });
    const keyring = '/usr/share/keyrings/debian-archive-keyring.gpg';
    writeFileSync(join(state, 'sources.list'), `deb [signed-by=${keyring}] ${mirror} trixie main\n`);
    const apt =
      'apt-get -o Dir::Etc::SourceList="$STATE/sources.list" -o Dir::Etc::SourceParts=- -o Dir::Cache="$STATE" ' +
      '-o Dir::State::Lists="$STATE/lists" -o Dir::State::Status=/dev/null';
    const download = `${apt} download 'etcd-server=${ETCD_VERSION}-*'`;
    const command = `cd "$STATE" && ${apt} update && ${download} && dpkg-deb --extract *.deb ..`;
    const { isSuccess } = await runStep(`setup: downloading etcd ${ETCD_VERSION}`, command, { env: { STATE: state } });
    rmSync(state, { recursive: true });
    return isSuccess;
  });
}

/** If this fails, the end of the set-up reports the server as missing. */
async function installCondaServer(requirement, name, version) {
  if (!isRequiredAndMissing(requirement) || !hasPrograms('micromamba')) return;
  // The installation blocks its process, so it needs one of its own for the progress to show.
  const script = `import('./tools/conda-forge.mjs').then((tool) => tool.installFromCondaForge('${name}', '${version}'))`;
  await runStep(`setup: installing ${requirement}`, `"${process.execPath}" --eval "${script}"`);
}

/**
 * Lets `fill` write into a temporary folder, and renames that folder to `target` if `fill` returns true. The cache
 * therefore has no incomplete entries, even if the set-up is interrupted or runs in two clones at once.
 */
async function addToCache(target, fill) {
  mkdirSync(CACHE_FOLDER, { recursive: true });
  const folder = mkdtempSync(`${target}-partial-`);
  try {
    if ((await fill(folder)) && !existsSync(target)) renameSync(folder, target);
  } finally {
    rmSync(folder, { recursive: true, force: true });
  }
}
