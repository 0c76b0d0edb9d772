import { type TcpProxy } from './tcp-proxy.js';
import { startZooKeeperProxy } from './zookeeper-proxy.js';

/** A request of the parent process. The answer is the port of the proxy. */
export type ProxyCommand =
  | { readonly open: number }
  | { readonly port: number; readonly mode: 'blackHole' | 'forward' | 'resetConnections' | 'close' };

const proxies = new Map<number, TcpProxy>();
let lastCommand = Promise.resolve();

process.on('message', (command) => void (lastCommand = lastCommand.then(() => execute(command as ProxyCommand))));

async function execute(command: ProxyCommand): Promise<void> {
  if ('open' in command) {
    const proxy = await startZooKeeperProxy({ port: command.open });
    proxies.set(proxy.port, proxy);
    process.send!(proxy.port);
    return;
  }
  const { port, mode } = command;
  const proxy = proxies.get(port)!;
  if (mode === 'resetConnections' || mode === 'close') proxy[mode]();
  else for (const direction of [proxy.toServer, proxy.toClient]) direction[mode]();
  process.send!(port);
}
