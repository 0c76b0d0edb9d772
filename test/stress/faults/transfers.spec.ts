import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { describe, expect, it } from '@jest/globals';
import { SeededRandom } from '../../simulation/kernel/seeded-random.js';
import { TestProcess } from '../../support/processes/test-process.js';
import { startRedisServer } from '../../support/servers/redis-server.js';
import { NonRetryableError, until } from '../../support/time/until.js';
import { SEED } from '../seed.js';
import type { Command, Message, Outcome, Settings } from './transfers.process.js';
import { type BankDatabase, startBankDatabase } from './transfers/databases.js';
import type { Transfer } from './transfers/transfers.service.js';

const REPLICAS = 3;
const CONCURRENT_CALLS = 3;
const START_BALANCE = 100;
const ACCOUNTS = Array.from({ length: 12 }, (_, id) => ({ id, balance: START_BALANCE }));
const LEASE_MS = 500;
/** The order is random. A fault comes either while the replica waits inside a transaction, or at any moment. */
const FAULTS = (['kill', 'kill', 'pause', 'pause'] as const).flatMap((action) => [
  { action, isInTransaction: true },
  { action, isInTransaction: false },
]);

interface Call {
  readonly transfer: Transfer;
  readonly replica: TestProcess;
  /** It stays undefined if the replica is killed first. */
  outcome?: Outcome;
  error?: string | undefined;
}

/** Replicas of `transfers.process.ts`. Each gets its next transfer as soon as one has ended. */
class Bank {
  hasLostLocks = false;
  /** The index of a call is the ID of its transfer. */
  private readonly calls: Call[] = [];
  private readonly replicas: TestProcess[] = [];
  private readonly killed = new Set<TestProcess>();
  /** The replicas whose next fraud check gets no immediate response. */
  private readonly interceptors = new Map<TestProcess, (id: number) => void>();
  private readonly random = new SeededRandom(SEED + 1);
  private isOpen = true;

  constructor(private readonly settings: Settings) {}

  async start(index: number): Promise<void> {
    const replica = new TestProcess(join(import.meta.dirname, 'transfers.process.ts'), [JSON.stringify(this.settings)]);
    this.replicas[index] = replica;
    let isReady = false;
    replica.onMessage((received) => {
      const message = received as Message;
      if (message.type === 'ready') isReady = true;
      else if (message.type === 'lost') this.hasLostLocks = true;
      else if (message.type === 'check') this.answerCheck(replica, message.id);
      else {
        Object.assign(this.calls[message.id]!, { outcome: message.outcome, error: message.error });
        this.sendTransfer(replica);
      }
    });
    await this.waitFor('the replica has started', () => isReady);
    for (let count = 0; count < CONCURRENT_CALLS; count += 1) this.sendTransfer(replica);
  }

  /** Waits until the replica is inside a transaction, and keeps it there until the returned function is called. */
  async holdTransaction(index: number): Promise<() => void> {
    const replica = this.replicas[index]!;
    let heldId: number | undefined;
    this.interceptors.set(replica, (id) => (heldId = id));
    const id = await this.waitFor('the replica is inside a transaction', () => heldId);
    return () => replica.send(id satisfies Command);
  }

  async killAndRestart(index: number): Promise<void> {
    const replica = this.replicas[index]!;
    this.killed.add(replica);
    await replica.stop('SIGKILL');
    await this.start(index);
  }

  async pause(index: number, durationMs: number): Promise<void> {
    this.replicas[index]!.pause();
    await sleep(durationMs);
    this.replicas[index]!.resume();
  }

  async waitForSuccesses(count: number): Promise<void> {
    const total = this.getCalls('succeeded').length + count;
    await this.waitFor(`${count} more transfers have succeeded`, () => this.getCalls('succeeded').length >= total);
  }

  /** Sends no more transfers, and waits for those that are running. */
  async drain(): Promise<void> {
    this.isOpen = false;
    await this.waitFor('all calls have ended', () => this.getCalls(undefined).every(({ replica }) => !replica.isAlive));
  }

  getCalls(outcome: Outcome | undefined): Call[] {
    return this.calls.filter((call) => call.outcome === outcome);
  }

  async stop(): Promise<void> {
    await Promise.all(this.replicas.map((replica) => replica.stop()));
  }

  private sendTransfer(replica: TestProcess): void {
    if (!this.isOpen || this.killed.has(replica)) return;
    const from = this.random.below(ACCOUNTS.length);
    const to = (from + 1 + this.random.below(ACCOUNTS.length - 1)) % ACCOUNTS.length;
    const transfer = { id: this.calls.length, from, to, amount: 1 + this.random.below(START_BALANCE / 2) };
    this.calls.push({ transfer, replica });
    replica.send(transfer satisfies Command);
  }

  private answerCheck(replica: TestProcess, id: number): void {
    const intercept = this.interceptors.get(replica);
    this.interceptors.delete(replica);
    if (intercept === undefined) replica.send(id satisfies Command);
    else intercept(id);
  }

  /** Fails at once if a replica has crashed by itself. */
  private waitFor<T>(what: string, check: () => T): Promise<Exclude<T, false | undefined>> {
    return until(what, () => {
      const crashed = this.replicas.find((replica) => !replica.isAlive && !this.killed.has(replica));
      if (crashed !== undefined) throw new NonRetryableError(`A replica has crashed:\n${crashed.lines.join('\n')}`);
      return check();
    });
  }
}

async function injectFaults(bank: Bank): Promise<void> {
  const random = new SeededRandom(SEED);
  const remaining = [...FAULTS];
  while (remaining.length > 0) {
    const { action, isInTransaction } = remaining.splice(random.below(remaining.length), 1)[0]!;
    const index = random.below(REPLICAS);
    await bank.waitForSuccesses(10 + random.below(30));
    const proceed = isInTransaction ? await bank.holdTransaction(index) : undefined;
    await (action === 'kill' ? bank.killAndRestart(index) : bank.pause(index, 2 * LEASE_MS + random.below(LEASE_MS)));
    proceed?.();
  }
  await bank.waitForSuccesses(20);
}

/** Returns the sum of all balances, and the accounts and transfers whose stored data is wrong. */
async function inspectBooks(bank: Bank, database: BankDatabase): Promise<Record<string, unknown>> {
  const succeeded = bank.getCalls('succeeded');
  const [accounts, ledger] = await Promise.all([database.read('accounts'), database.read('ledger')]);
  const countEntries = ({ transfer }: Call): number => ledger.filter((entry) => entry.transfer === transfer.id).length;
  const sumEntries = (id: number): number => sum(ledger.map(({ account, amount }) => (account === id ? amount : 0)));
  const unknown = [...bank.getCalls('failed'), ...bank.getCalls(undefined)];
  return {
    sum: sum(accounts.map(({ balance }) => balance)),
    differentFromLedger: accounts.filter(({ id, balance }) => balance !== START_BALANCE + sumEntries(id)),
    succeededWithoutEntries: getIds(succeeded.filter((call) => countEntries(call) !== 2)),
    declinedWithEntries: getIds(bank.getCalls('declined').filter((call) => countEntries(call) > 0)),
    lostWithEntries: getIds(bank.getCalls('lost').filter((call) => countEntries(call) > 0)),
    partlyRecorded: getIds(unknown.filter((call) => countEntries(call) === 1)),
  };
}

function summarize(bank: Bank): string {
  const outcomes = (['succeeded', 'declined', 'lost', 'failed', undefined] as const).map(
    (outcome) => `${bank.getCalls(outcome).length} ${outcome ?? 'killed'}`,
  );
  const errors = new Set(bank.getCalls('failed').map(({ error }) => error?.replaceAll(/\d+/g, 'N')));
  return [outcomes.join(', '), ...errors].join('\n');
}

function getIds(calls: readonly Call[]): number[] {
  return calls.map(({ transfer }) => transfer.id);
}

function sum(numbers: readonly number[]): number {
  return numbers.reduce((total, each) => total + each, 0);
}

describe(`transfers between accounts with seed ${SEED}`, () => {
  it.each([
    ['TypeORM', 'postgres'],
    ['TypeORM', 'mariadb'],
    ['Mongoose', 'mongodb'],
  ] as const)(
    'written with @nestjs-cls/transactional and helper services, keep their sum while replicas are killed and paused (%s on %s)',
    async (_orm, kind) => {
      const [redis, database] = await Promise.all([startRedisServer(), startBankDatabase(kind)]);
      const bank = new Bank({ kind, url: database.url, redisPort: redis.port, leaseMs: LEASE_MS });
      try {
        await database.create(ACCOUNTS);
        await Promise.all(Array.from({ length: REPLICAS }, (_, index) => bank.start(index)));
        await injectFaults(bank);
        await bank.drain();

        expect(await inspectBooks(bank, database)).toEqual({
          sum: ACCOUNTS.length * START_BALANCE,
          differentFromLedger: [],
          succeededWithoutEntries: [],
          declinedWithEntries: [],
          lostWithEntries: [],
          partlyRecorded: [],
        });
        expect({
          hasDeclinedCalls: bank.getCalls('declined').length > 0,
          hasLostLocks: bank.hasLostLocks,
          hasKilledCalls: bank.getCalls(undefined).length > 0,
        }).toEqual({ hasDeclinedCalls: true, hasLostLocks: true, hasKilledCalls: true });
      } finally {
        console.log(`${kind}, seed ${SEED}: ${summarize(bank)}`);
        await bank.stop();
        await Promise.all([redis.stop(), database.stop()]);
      }
    },
  );
});
