import { FencedResource } from '../../../test/simulation/world/fenced-resource.js';
import type { Chronicle, ProcessName } from './chronicle.js';

/** What each process pays in at a time. */
export const DEPOSIT = 10;

/** Thrown to a process whose fencing token is smaller than one that the account has seen. */
export class StaleTokenError extends Error {}

/** An account in a database. Processes read the balance, add to it, and write it back. */
export class Account {
  balance = 0;
  /** Sum of the deposits that the account confirmed. */
  paidIn = 0;
  refused = 0;
  /** Whether it checks fencing tokens. */
  isFenced = true;
  /** Remembers the largest token, also while it is not checked. */
  private readonly fence = new FencedResource();

  constructor(private readonly chronicle: Chronicle) {}

  /** How much of what was paid in is missing. */
  get lost(): number {
    return this.paidIn - this.balance;
  }

  /** Returns the balance. A read raises the largest token, too, because the reader is going to write. */
  read(reader: ProcessName, token: bigint): number {
    this.check(reader, token);
    this.chronicle.note('Account', 'read', `${reader} reads ${this.balance}`, reader);
    return this.balance;
  }

  write(writer: ProcessName, token: bigint, balance: number): void {
    this.check(writer, token);
    const lostBefore = this.lost;
    this.balance = balance;
    this.paidIn += DEPOSIT;
    const detail = `${writer} writes ${balance}`;
    if (this.lost === lostBefore) this.chronicle.note('Account', 'written', detail, writer);
    else this.chronicle.note('Account', 'overwritten', `${detail} over newer data`, writer);
  }

  /** @throws StaleTokenError if a later holder of the lock came first. */
  private check(process: ProcessName, token: bigint): void {
    if (this.fence.write(token) || !this.isFenced) return;
    this.refused += 1;
    this.chronicle.note('Account', 'refused', `the token of ${process} is too small`, process);
    throw new StaleTokenError();
  }
}
