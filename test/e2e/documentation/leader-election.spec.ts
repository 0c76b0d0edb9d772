import { expect, it } from '@jest/globals';
import { LockModule, LockService } from 'nestjs-locked';
import { MemoryBackend } from 'nestjs-locked/memory';
import { MailboxService } from '../../../docs/snippets/leader-election/mailbox.service.js';
import { closeApp, startApp, until } from '../../support/applications/apps.js';
import { MessageCollector } from '../../support/applications/message-collector.js';
import { FaultyNetwork } from '../../support/backends/test-cluster.js';

it('polls the mailbox only as the leader, and until the application closes', async () => {
  const memory = new MemoryBackend();
  const log = new MessageCollector();
  const imports = () => [LockModule.forRoot({ backend: new FaultyNetwork(memory) })];
  const otherLocks = (await startApp({ imports: imports() })).get(LockService);
  const leadership = await otherLocks.acquire('mailbox');
  const app = await startApp({ imports: imports(), providers: [MailboxService] }, log);
  await until(async () => (await otherLocks.inspect('mailbox')).waiters.length === 1);
  expect(log.getMessages(MailboxService)).toEqual([]);

  await leadership.release();
  await until(() => log.getMessages(MailboxService).length > 1);
  await closeApp(app);
  expect([(await otherLocks.inspect('mailbox')).holders, log.errors]).toEqual([[], []]);
});
