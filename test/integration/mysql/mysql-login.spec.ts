import type { Socket } from 'node:net';
import { it } from '@jest/globals';
import { type Connection, createServer } from 'mysql2';
import { MysqlStore } from '../../../lib/backends/mysql/mysql.store.js';
import { afterTest, expectAdvice, closeAfterTest } from '../../support/backends/store-setup.js';
import { findFreePort } from '../../support/servers/free-port.js';

/** Starts a server that answers each login with the demand to use this authentication plugin. Returns its URL. */
async function startServer(plugin: string): Promise<{ readonly url: string; stop(): void }> {
  const server = createServer(() => undefined);
  server.on('connection', (connection: Connection & { readonly stream: Socket }) => {
    connection.on('error', () => undefined);
    const authCallback = () => {
      const demand = Buffer.from(`\xfe${plugin}\0${'x'.repeat(20)}\0`, 'latin1');
      connection.stream.write(Buffer.concat([Buffer.from([demand.length, 0, 0, 2]), demand]));
    };
    connection.serverHandshake({ serverVersion: '8.4.0', characterSet: 8, capabilityFlags: 0xffffff, authCallback });
  });
  const port = await findFreePort();
  server.listen(port);
  return { url: `mysql://locks:swordfish@127.0.0.1:${port}/shop`, stop: () => server.close(() => undefined) };
}

it.each([
  ['sha256_password', 'serverPublicKey'],
  ['mysql_clear_password', 'enableCleartextPlugin'],
  ['dialog', 'authPlugins'],
])('if the server wants a login with %s, the error names the option for it', async (plugin, option) => {
  const server = await startServer(plugin);
  afterTest(server.stop);
  const reading = closeAfterTest(new MysqlStore({ url: server.url, commandTimeoutMs: 30_000 })).read('a');
  for (const part of ['mysql: login refused', 'set options with', option, plugin]) await expectAdvice(reading, part);
});
