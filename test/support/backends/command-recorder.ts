import { randomUUID } from 'node:crypto';
import { connect, type Socket } from 'node:net';
import { createInterface } from 'node:readline';
import { type Redis } from 'ioredis';
import { until } from '../time/until.js';

export interface RecordedCommand {
  /** Name of the command in lower case. */
  readonly name: string;
  readonly args: readonly string[];
  /** Address of the client, or `lua` for a call of a script. */
  readonly source: string;
}

export interface RecordedCommands {
  /** Commands that clients sent, without those of `HANDSHAKE`. */
  readonly sent: RecordedCommand[];
  /** Commands that scripts called. */
  readonly scripted: RecordedCommand[];
  /** Commands by which scripts published messages. */
  readonly pushes: RecordedCommand[];
}

/** Commands that a client sends by itself when it connects. */
const HANDSHAKE = new Set(['hello', 'auth', 'select', 'client', 'info', 'role', 'readonly', 'cluster', 'command']);

/**
 * Records the commands that servers execute from now on, except those of their admin clients, sentinels and replicas.
 */
export class CommandRecorder {
  private constructor(private readonly monitors: readonly ServerMonitor[]) {}

  static async start(...servers: readonly { readonly admin: Redis }[]): Promise<CommandRecorder> {
    return new CommandRecorder(await Promise.all(servers.map(({ admin }) => ServerMonitor.start(admin))));
  }

  /** Returns the commands that were executed since the start or the last call. */
  async take(): Promise<RecordedCommands> {
    const seen = (await Promise.all(this.monitors.map((each) => each.take()))).flat();
    const scripted = seen.filter(({ source }) => source === 'lua');
    return {
      sent: seen.filter(({ name, source }) => source !== 'lua' && !HANDSHAKE.has(name)),
      scripted,
      pushes: scripted.filter(({ name }) => name === 'publish' || name === 'spublish'),
    };
  }

  stop(): void {
    for (const each of this.monitors) each.stop();
  }
}

class ServerMonitor {
  private seen: RecordedCommand[] = [];

  private constructor(
    private readonly admin: Redis,
    private readonly monitor: Socket,
  ) {
    createInterface(monitor).on('line', (line) => {
      const command = parse(line);
      if (command !== undefined) this.seen.push(command);
    });
  }

  /** Uses a plain socket, because the MONITOR mode of ioredis fails if other clients are busy while it starts. */
  static async start(admin: Redis): Promise<ServerMonitor> {
    const { port, host, password } = admin.options;
    const monitor = connect(port!, host);
    monitor.on('error', () => undefined);
    const watched = new ServerMonitor(admin, monitor);
    monitor.write(`${password ? `AUTH ${password}\r\n` : ''}MONITOR\r\n`);
    await until('the monitor reports commands', async () => {
      await admin.echo('');
      return watched.seen.length > 0;
    });
    await watched.take();
    return watched;
  }

  async take(): Promise<RecordedCommand[]> {
    const clients = String(await this.admin.client('LIST')).split('\n');
    const servers = new Set(clients.filter((line) => / name=sentinel-| flags=\w*S/.test(line)).map(getAddress));
    // The server executes commands one after another, so all earlier commands are seen before this mark.
    const mark = randomUUID();
    await this.admin.echo(mark);
    const last = await until('the monitor reports the mark', () => this.seen.find(({ args }) => args[0] === mark));
    const taken = this.seen.splice(0, this.seen.indexOf(last) + 1);
    return taken.filter(({ source }) => source !== last.source && !servers.has(source));
  }

  stop(): void {
    this.monitor.destroy();
  }
}

/** Parses a line of MONITOR, such as `+1339518083.107412 [0 127.0.0.1:60866] "keys" "*"`. */
function parse(line: string): RecordedCommand | undefined {
  const [, source, quoted] = /^\+[\d.]+ \[\d+ ([^\]]+)\] (.*)$/.exec(line) ?? [];
  if (source === undefined || quoted === undefined) return undefined;
  const words = Array.from(quoted.matchAll(/"((?:[^"\\]|\\.)*)"/g), ([, word]) => decodeEscapes(word!));
  const [name = '', ...args] = words;
  return { name: name.toLowerCase(), args, source };
}

/** Decodes the escapes of MONITOR. Reads the bytes as UTF-8. */
function decodeEscapes(word: string): string {
  const controls: Record<string, string> = { n: '\n', r: '\r', t: '\t', a: '\x07', b: '\b' };
  const bytes = word.replace(/\\(?:x([\da-f]{2})|(.))/g, (_, hex: string | undefined, char: string) => {
    return hex === undefined ? (controls[char] ?? char) : String.fromCharCode(Number.parseInt(hex, 16));
  });
  return Buffer.from(bytes, 'latin1').toString();
}

function getAddress(client: string): string {
  return / addr=(\S+)/.exec(client)?.[1] ?? '';
}

/** Disconnects all subscribers. Returns how many there were. */
export async function killSubscribers({ admin }: { readonly admin: Redis }): Promise<number> {
  return Number(await admin.client('KILL', 'TYPE', 'PUBSUB'));
}
