import { once } from 'node:events';
import { connect } from 'node:net';
import { join } from 'node:path';
import { requireProgram } from '../../../tools/requirements.mjs';
import { findFreePort } from './free-port.js';
import { type ServerCommand, TestServer, startWithRetry } from './test-server.js';

export interface EtcdFiles {
  readonly ca: string;
  readonly cert: string;
  readonly key: string;
}

interface Member {
  readonly name: string;
  readonly port: number;
  readonly peerPort: number;
}

/**
 * Starts an etcd server on free loopback ports. With `tls`, it uses TLS and requires a client certificate.
 *
 * @param flags Further command-line options, without their dashes.
 * @param program The path of another version of etcd.
 */
export function startEtcd(
  tls?: EtcdFiles,
  flags: Readonly<Record<string, string>> = {},
  program?: string,
): Promise<EtcdServer> {
  return startWithRetry(async () => {
    const member = await createMember('one');
    return new EtcdServer(member, [member], tls, flags, program);
  });
}

/** Starts three servers that form one cluster. */
export async function startEtcdCluster(): Promise<readonly EtcdServer[]> {
  for (let attempt = 1; ; attempt += 1) {
    const members = await Promise.all(['one', 'two', 'three'].map(createMember));
    const servers = members.map((member) => new EtcdServer(member, members));
    try {
      // A member answers only after it has found the others.
      await Promise.all(servers.map((server) => server.restart()));
      return servers;
    } catch (error) {
      await Promise.all(servers.map((server) => server.stop()));
      if (attempt === 5) throw error;
    }
  }
}

export class EtcdServer extends TestServer {
  readonly url: string;

  constructor(
    private readonly member: Member,
    private readonly cluster: readonly Member[],
    private readonly tls?: EtcdFiles,
    private readonly flags: Readonly<Record<string, string>> = {},
    private readonly program = requireProgram('etcd'),
  ) {
    super('etcd');
    this.url = `${tls === undefined ? 'http' : 'https'}://127.0.0.1:${member.port}`;
  }

  get port(): number {
    return this.member.port;
  }

  /** Sends a request of a test to the HTTP gateway. Not for TLS. */
  async request<Result>(path: string, body: object, token?: string): Promise<Result> {
    const headers = token === undefined ? {} : { authorization: token };
    const response = await fetch(this.url + path, { method: 'POST', body: JSON.stringify(body), headers });
    if (!response.ok) throw new Error(`${response.status}: ${await response.text()}`);
    return (await response.json()) as Result;
  }

  protected command(): ServerCommand {
    const { name, peerPort } = this.member;
    const peer = `http://127.0.0.1:${peerPort}`;
    const args = {
      name,
      'data-dir': join(this.folder, 'data'),
      'listen-client-urls': this.url,
      'advertise-client-urls': this.url,
      'listen-peer-urls': peer,
      'initial-advertise-peer-urls': peer,
      'initial-cluster': this.cluster.map((each) => `${each.name}=http://127.0.0.1:${each.peerPort}`).join(','),
      ...(this.tls && {
        'cert-file': this.tls.cert,
        'key-file': this.tls.key,
        'trusted-ca-file': this.tls.ca,
        'client-cert-auth': 'true',
      }),
      ...this.flags,
    };
    return {
      command: this.program,
      args: Object.entries(args).map(([option, value]) => `--${option}=${value}`),
      isReady: () => this.isReady(),
    };
  }

  /**
   * Returns whether this server answers on its port, and has a leader. With TLS it only checks that the port is open,
   * because the tests check the rest.
   */
  private async isReady(): Promise<boolean> {
    if (this.tls !== undefined) return isListening(this.port);
    type Status = { header: { member_id: string }; leader?: string };
    type Members = { members: { ID: string; name?: string; clientURLs?: string[] }[] };
    const { header, leader } = await this.request<Status>('/v3/maintenance/status', {});
    const { members } = await this.request<Members>('/v3/cluster/member/list', {});
    const own = members.find(({ ID }) => ID === header.member_id);
    return leader !== undefined && own?.name === this.member.name && (own.clientURLs ?? []).includes(this.url);
  }
}

async function createMember(name: string): Promise<Member> {
  return { name, port: await findFreePort(), peerPort: await findFreePort() };
}

async function isListening(port: number): Promise<boolean> {
  const socket = connect(port, '127.0.0.1');
  try {
    await once(socket, 'connect');
    return true;
  } finally {
    socket.destroy();
  }
}
