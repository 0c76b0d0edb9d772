// One replica of a bank. Makes the transfers that the parent sends, and tells the parent how each of them has ended.
import 'reflect-metadata';
import { EventEmitter, once } from 'node:events';
import { type DynamicModule, Injectable, Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { isLockError, LockService } from 'nestjs-locked';
import { openBackend } from '../../support/backends/backend-address.js';
import type { DatabaseKind } from './transfers/databases.js';
import {
  FraudService,
  InsufficientFundsError,
  type Transfer,
  TransfersService,
} from './transfers/transfers.service.js';

export interface Settings {
  readonly kind: DatabaseKind;
  readonly url: string;
  readonly redisPort: number;
  readonly leaseMs: number;
}

/** A new transfer, or the response to the fraud check of the transfer with this ID. */
export type Command = Transfer | number;

/** `declined` is the method's own error, `lost` is a LockLostError, and `failed` is any other error. */
export type Outcome = 'succeeded' | 'declined' | 'lost' | 'failed';

export type Message =
  | { readonly type: 'ready' }
  | { readonly type: 'lost' }
  | { readonly type: 'check'; readonly id: number }
  | { readonly type: 'ended'; readonly id: number; readonly outcome: Outcome; readonly error?: string };

const { kind, url, redisPort, leaseMs } = JSON.parse(process.argv[2]!) as Settings;
const send = (message: Message): void => void process.send!(message);
const approvals = new EventEmitter();

/** Asks the parent, which can thus kill or pause this process while it holds a lock. */
@Injectable()
class ParentFraudService implements FraudService {
  async check({ id }: Transfer): Promise<void> {
    send({ type: 'check', id });
    await once(approvals, String(id));
  }
}

/** Loads only the ORM that this replica needs, which shortens each restart. */
async function createBankModule(): Promise<DynamicModule> {
  const locks = { backend: await openBackend({ kind: 'redis', port: redisPort }, 10_000), leaseMs, waitMs: 120_000 };
  return kind === 'mongodb'
    ? (await import('./transfers/mongoose-bank.module.js')).MongooseBankModule.forRoot(url, locks)
    : (await import('./transfers/typeorm-bank.module.js')).TypeOrmBankModule.forRoot(kind, url, locks);
}

function getOutcome(error: unknown): Outcome {
  if (error instanceof InsufficientFundsError) return 'declined';
  return isLockError(error) && error.code === 'LOCK_LOST' ? 'lost' : 'failed';
}

@Module({
  imports: [await createBankModule()],
  providers: [TransfersService, { provide: FraudService, useClass: ParentFraudService }],
})
class AppModule {}

const app = await NestFactory.createApplicationContext(AppModule, { logger: ['error'] });
const transfers = app.get(TransfersService);
// A transfer that loses its lock after its fence still succeeds, so its outcome does not show the loss.
app.get(LockService).subscribe(({ type }) => {
  if (type === 'lost') send({ type });
});
process.on('message', (command: Command) => {
  if (typeof command === 'number') return void approvals.emit(String(command));
  const { id } = command;
  transfers.transfer(command).then(
    () => send({ type: 'ended', id, outcome: 'succeeded' }),
    (error: unknown) => send({ type: 'ended', id, outcome: getOutcome(error), error: String(error) }),
  );
});
send({ type: 'ready' });
