import { delimiter, join } from 'node:path';
import { Installation } from './installation.js';

/** A package manager, and a version of Node.js on which it runs. */
export interface ToolchainVersions {
  readonly node: string;
  readonly manager: 'npm' | 'pnpm';
  readonly managerVersion: string;
}

/** npm 12 runs no install script of a dependency unless the application allows it, and still exits with 0. */
export const NPM_12: ToolchainVersions = { node: '26', manager: 'npm', managerVersion: '12' };
export const CURRENT_PNPM: ToolchainVersions = { node: '24', manager: 'pnpm', managerVersion: 'latest' };

/** The Node.js and the package manager of a reader. Without versions, they are those of this machine. */
export class Toolchain {
  readonly manager: 'npm' | 'pnpm';
  /** The variables that make a command use this toolchain. */
  readonly env: NodeJS.ProcessEnv = {};
  private readonly installation = new Installation();

  constructor(versions?: ToolchainVersions) {
    this.manager = versions?.manager ?? 'npm';
    if (versions === undefined) return;
    // The npm packages of this name have the binaries and the headers of Node.js.
    const node = `npm:node-${process.platform}-${process.arch}@${versions.node}`;
    this.installation.install({ node, [versions.manager]: versions.managerVersion });
    this.env = { PATH: `${join(this.installation.folder, 'node_modules/.bin')}${delimiter}${process.env.PATH}` };
  }

  /** Returns what the reader types for a command of npm. */
  translate(command: string): string {
    if (this.manager === 'npm') return command.replace(/^npm (install|ci)\b/, '$& --prefer-offline --no-audit');
    return command
      .replace(/^npm install (?=\S)/, 'npm add ')
      .replace(/^npm ci$/, 'npm install --frozen-lockfile')
      .replace(/\bnpm /, 'pnpm ');
  }

  remove(): void {
    this.installation.remove();
  }
}
