#!/usr/bin/env node
// The command nestjs-locked-build-zookeeper, which an application runs as its postinstall script. It compiles the
// package "zookeeper" of the current folder, unless that has been done for this version of Node.js. It runs the
// driver's own install script, with compiler flags that no package manager can pass from a committed file.
//
// This file is not compiled, because tools/setup.mjs runs it before the package is built.
import { spawnSync } from 'node:child_process';
import { existsSync, rmSync, writeFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { availableParallelism } from 'node:os';
import { delimiter, dirname, join } from 'node:path';

/**
 * The driver passes `DEFAULT`, the zero of an enum, to nan. Node.js 26 has removed that enum from V8, and nan declares
 * it in another namespace. Empty braces are the zero of either enum. The script `configure` of the driver also gets
 * this header, but cannot find nan.
 */
const HEADER = '#if __has_include(<nan.h>)\n#include <nan.h>\n#define DEFAULT {}\n#endif\n';

/** Only on Linux does the driver need a flag to keep child processes from inheriting its sockets (docs/adr/0009). */
const isLinux = process.platform === 'linux';

const driver = findDriver();
const buildFolder = join(driver, 'build');
/** Marks a build of this command. Any other build removes the file, because node-gyp first deletes its folder. */
const marker = join(buildFolder, 'close-on-exec');

if (!canLoad() || (isLinux && !existsSync(marker))) {
  compile();
  if (!canLoad()) fail('the driver did not compile. It needs npm, python3, make and g++.');
  // The folder is missing if the driver has a prebuilt binary for this system.
  if (existsSync(buildFolder)) writeFileSync(marker, '');
  console.error('The ZooKeeper driver is ready.');
}

function findDriver() {
  try {
    return dirname(createRequire(join(process.cwd(), 'package.json')).resolve('zookeeper/package.json'));
  } catch {
    return fail(
      'the package zookeeper is not installed. Add it to the dependencies of the application in this folder.',
    );
  }
}

/** Loads the driver in another process, because a build for another version of Node.js may crash. */
function canLoad() {
  return spawnSync(process.execPath, ['--eval', "require('.')"], { cwd: driver, stdio: 'ignore' }).status === 0;
}

/** Runs the install script of the driver. Its exit code is ignored, because npm may skip a script and exit with 0. */
function compile() {
  console.error(`Compiling the ZooKeeper driver for Node.js ${process.version}. This takes about a minute.`);
  // The script would keep any build that it can load.
  rmSync(buildFolder, { recursive: true, force: true });
  writeFileSync(join(driver, 'nestjs-locked.h'), HEADER);
  const { PATH = '', CPPFLAGS = '', CXXFLAGS = '' } = process.env;
  const nodeFolder = dirname(dirname(process.execPath));
  const env = {
    JOBS: 'max',
    MAKEFLAGS: `-j${availableParallelism()}`,
    // Without this variable, node-gyp downloads the headers of Node.js, although most installations contain them.
    ...(existsSync(join(nodeFolder, 'include/node/node.h')) && { npm_package_config_node_gyp_nodedir: nodeFolder }),
    ...process.env,
    PATH: `${dirname(process.execPath)}${delimiter}${PATH}`,
    CPPFLAGS: isLinux ? `${CPPFLAGS} -DSOCK_CLOEXEC_ENABLED` : CPPFLAGS,
    CXXFLAGS: `${CXXFLAGS} -include nestjs-locked.h`,
    // The flags cannot contain a quoted path, which the script `configure` of the driver misreads.
    CPLUS_INCLUDE_PATH: [driver, process.env.CPLUS_INCLUDE_PATH].filter(Boolean).join(delimiter),
  };
  spawnSync('npm run install', { cwd: driver, env, shell: true, stdio: 'inherit' });
}

function fail(problem) {
  console.error(`nestjs-locked-build-zookeeper: ${problem}`);
  process.exit(1);
}
