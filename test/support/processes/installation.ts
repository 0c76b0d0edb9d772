import { spawnSync } from 'node:child_process';
import { cpSync, mkdtempSync, readdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { basename, join, relative } from 'node:path';
import { SETUP_FOLDER } from '../../../tools/requirements.mjs';
import { ROOT } from '../repository/source.js';
import { COMMAND_TIMEOUT_MS } from './command-timeout.js';

/** Versions of dependencies, by name. */
export type Dependencies = Readonly<Record<string, string>>;

/** A temporary folder with installed packages, like that of an application. */
export class Installation {
  readonly folder = mkdtempSync(join(tmpdir(), 'nestjs-locked-tarball-'));

  /**
   * @param type Module type of its files.
   * @param manager With pnpm, a package finds only the dependencies that it declares.
   */
  constructor(
    private readonly type: 'module' | 'commonjs' = 'module',
    private readonly manager: 'npm' | 'pnpm' = 'npm',
  ) {}

  install(dependencies: Dependencies): void {
    this.write('package.json', JSON.stringify({ private: true, type: this.type, dependencies }));
    this.add();
  }

  add(...packages: readonly string[]): void {
    const quickly = ['--prefer-offline', '--ignore-scripts'];
    if (this.manager === 'npm') return npm(this.folder, 'install', ...quickly, '--no-audit', '--no-fund', ...packages);
    const pnpm = ['exec', '--yes', '--package=pnpm@10', '--', 'pnpm', packages.length > 0 ? 'add' : 'install'];
    npm(this.folder, ...pnpm, ...quickly, '--store-dir=.store', ...packages);
  }

  /** Installs the package without its peers, so that its command fails if it loads Nest. The drivers are linked. */
  installWithoutPeers(tarball: string, drivers: readonly string[]): void {
    this.write('package.json', '{ "private": true }');
    this.add('--legacy-peer-deps', tarball);
    for (const name of drivers) symlinkSync(join(ROOT, 'node_modules', name), join(this.folder, 'node_modules', name));
  }

  /** Returns the version of an installed package. */
  versionOf(name: string): string {
    const text = readFileSync(join(this.folder, 'node_modules', name, 'package.json'), 'utf8');
    return (JSON.parse(text) as { version: string }).version;
  }

  write(name: string, text: string): void {
    writeFileSync(join(this.folder, name), text);
  }

  copy(from: string, name: string): void {
    cpSync(from, join(this.folder, name), { recursive: true });
  }

  /** Runs a script and returns its output. @throws Error with the output if the script fails. */
  run(...args: readonly string[]): string {
    const options = { cwd: this.folder, encoding: 'utf8', timeout: COMMAND_TIMEOUT_MS } as const;
    return printed(spawnSync(process.execPath, [...args], options), args);
  }

  remove(): void {
    rmSync(this.folder, { recursive: true, force: true });
  }
}

/**
 * Packs the package that the test command has built, and returns the path of the tarball in `folder`. It does not
 * build again, because other tests use `dist` at the same time.
 */
export function pack(folder: string): string {
  return packClone(ROOT, folder, '--ignore-scripts');
}

/** Runs `npm pack` in a clone. Returns the path of the tarball in `folder`. */
export function packClone(clone: string, folder: string, ...options: readonly string[]): string {
  npm(clone, 'pack', '--pack-destination', folder, ...options);
  const name = readdirSync(folder).find((file) => file.endsWith('.tgz'))!;
  return join(folder, name);
}

/** Copies the sources and pages of this clone to a temporary folder, and returns that folder. */
export function copyOfClone(): string {
  const clone = mkdtempSync(join(tmpdir(), 'nestjs-locked-clone-'));
  const isLeftOut = /^(\.git|dist.*|demo|sample|test)$|node_modules|\.vitepress/;
  cpSync(ROOT, clone, { recursive: true, filter: (path) => !isLeftOut.test(relative(ROOT, path)) });
  borrowPackages(clone);
  return clone;
}

/**
 * Gives a folder links to the packages of this clone, and the file that tells tools/setup.mjs that they are installed.
 */
function borrowPackages(folder: string): void {
  const [from, to] = [join(ROOT, 'node_modules'), join(folder, 'node_modules')];
  const filter = (path: string): boolean => path === SETUP_FOLDER || basename(path).startsWith('package-lock.');
  cpSync(SETUP_FOLDER, join(folder, relative(ROOT, SETUP_FOLDER)), { recursive: true, filter });
  for (const name of readdirSync(from)) {
    if (name !== '.cache') symlinkSync(join(from, name), join(to, name), 'junction');
  }
}

export function npm(cwd: string, ...args: readonly string[]): void {
  // npm needs a shell, because it is a script on Windows. No argument has a character that a shell interprets.
  const options = { cwd, shell: true, encoding: 'utf8', timeout: COMMAND_TIMEOUT_MS } as const;
  printed(spawnSync(`npm ${args.join(' ')}`, options), ['npm', ...args]);
}

function printed(result: ReturnType<typeof spawnSync>, command: readonly string[]): string {
  const { status, stdout, stderr } = result;
  if (status === 0) return String(stdout);
  throw new Error(`${command.join(' ')} ended with ${status}:\n${stdout}${stderr}`);
}
