import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { requireProgram } from '../../../tools/requirements.mjs';
import { findFreePort } from './free-port.js';
import { type ServerCommand, TestServer, startWithRetry } from './test-server.js';

/** Starts nginx with these settings of `http`, on a free loopback port that takes the place of port 80 in them. */
export function startNginx(settings: string): Promise<NginxServer> {
  return startWithRetry(async () => new NginxServer(await findFreePort(), settings));
}

export class NginxServer extends TestServer {
  readonly url: string;

  constructor(port: number, settings: string) {
    super('nginx');
    this.url = `http://127.0.0.1:${port}`;
    const folders = ['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi'].map((name) => `${name}_temp_path ${name};`);
    const http = ['access_log off;', ...folders, settings.replace('listen 80;', `listen 127.0.0.1:${port};`)];
    const lines = ['daemon off;', 'master_process off;', 'pid nginx.pid;', 'events {}', 'http {', ...http, '}'];
    writeFileSync(join(this.folder, 'nginx.conf'), lines.join('\n'));
  }

  protected command(): ServerCommand {
    return {
      command: requireProgram('nginx'),
      args: ['-p', this.folder, '-c', 'nginx.conf', '-e', 'stderr'],
      isReady: async () => (await fetch(this.url).catch(() => undefined)) !== undefined,
    };
  }
}
