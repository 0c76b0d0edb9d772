import { writeFileSync } from 'node:fs';
import { connect } from 'node:net';
import { join } from 'node:path';
import { requireProgram, zooKeeperClassPath } from '../../../tools/requirements.mjs';
import { findFreePort } from './free-port.js';
import { type ServerCommand, TestServer, startWithRetry } from './test-server.js';

/** Options for a small server that starts quickly, because the tests start many. */
const JAVA = [
  '-Xmx192m',
  '-XX:+UseSerialGC',
  '-XX:TieredStopAtLevel=1',
  '-Djava.net.preferIPv4Stack=true',
  '-Dorg.slf4j.simpleLogger.defaultLogLevel=error',
];

export interface ZooKeeperServerOptions {
  /** Length of a tick in milliseconds. The shortest session has two ticks, and sessions end at the end of a tick. */
  readonly tickMs?: number;
  /** Additional settings of zoo.cfg. */
  readonly config?: Readonly<Record<string, string | number>>;
  /** Additional system properties of Java. */
  readonly properties?: Readonly<Record<string, string | number>>;
}

/** Starts a ZooKeeper server on a free loopback port. */
export function startZooKeeperServer(options: ZooKeeperServerOptions = {}): Promise<ZooKeeperServer> {
  return startWithRetry(async () => new ZooKeeperServer(await findFreePort(), options));
}

export class ZooKeeperServer extends TestServer {
  readonly connect: string;
  private readonly configuration = join(this.folder, 'zoo.cfg');
  private readonly properties: Readonly<Record<string, string | number>>;
  private waits = true;

  constructor(
    readonly port: number,
    { tickMs = 200, config = {}, properties = {} }: ZooKeeperServerOptions = {},
    /** Id of the server in an ensemble. */
    id?: number,
  ) {
    super('zookeeper');
    this.connect = `127.0.0.1:${port}`;
    this.properties = properties;
    const lines = {
      tickTime: tickMs,
      dataDir: this.folder,
      clientPort: port,
      clientPortAddress: '127.0.0.1',
      maxClientCnxns: 0,
      '4lw.commands.whitelist': '*',
      'admin.enableServer': 'false',
      ...config,
    };
    writeFileSync(
      this.configuration,
      Object.entries(lines)
        .map(([name, value]) => `${name}=${value}\n`)
        .join(''),
    );
    if (id !== undefined) writeFileSync(join(this.folder, 'myid'), `${id}\n`);
  }

  /** Returns the values that the server reports with `mntr`, by name. */
  async readMetrics(): Promise<ReadonlyMap<string, string>> {
    const lines = (await this.sendCommand('mntr')).split('\n');
    return new Map(lines.map((line) => line.split('\t', 2) as [string, string]));
  }

  async readMetric(name: string): Promise<number> {
    return Number((await this.readMetrics()).get(name));
  }

  /** Sends a command of four letters, such as `srvr`, `conf` or `dump`. Resolves to the answer. */
  async sendCommand(word: string): Promise<string> {
    const socket = connect({ host: '127.0.0.1', port: this.port });
    socket.setTimeout(2_000, () => socket.destroy(new Error(`no answer to ${word}`)));
    socket.end(word);
    let response = '';
    for await (const chunk of socket) response += String(chunk);
    return response;
  }

  /** As `TestServer.restart`, but does not wait until the server answers if `waits` is false. */
  override async restart({ waits = true } = {}): Promise<void> {
    this.waits = waits;
    await super.restart();
  }

  protected command(): ServerCommand {
    const properties = Object.entries(this.properties).map(([name, value]) => `-D${name}=${value}`);
    const main = 'org.apache.zookeeper.server.quorum.QuorumPeerMain';
    return {
      command: requireProgram('java'),
      args: [...JAVA, ...properties, '-cp', zooKeeperClassPath, main, this.configuration],
      ...(this.waits && { isReady: () => this.isReady() }),
    };
  }

  private async isReady(): Promise<boolean> {
    return (await this.sendCommand('conf')).includes(`dataDir=${this.folder}`);
  }
}
