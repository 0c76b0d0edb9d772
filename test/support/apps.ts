import type { Server } from 'node:http';
import { performance } from 'node:perf_hooks';
import { setTimeout as sleep } from 'node:timers/promises';
import { afterEach, expect, jest } from '@jest/globals';
import { type INestApplication, type Logger, type ModuleMetadata, type Type } from '@nestjs/common';
import { Test } from '@nestjs/testing';
import { LockConfigError, type LockManager, LockModule, LockService, type LockInfo } from 'nestjs-locked';
import { TestingBackend } from 'nestjs-locked/testing';

type Level = 'log' | 'warn' | 'error';

/** Collects the warnings and errors that an application logs. */
export class Log implements Pick<Logger, Level> {
  readonly warnings: string[] = [];
  readonly errors: unknown[] = [];

  log(): void {}

  warn(message: string, context?: string): void {
    this.warnings.push(`[${context}] ${message}`);
  }

  error(error: unknown): void {
    this.errors.push(error);
  }
}

const open = new Set<INestApplication>();

afterEach(async () => {
  jest.useRealTimers();
  const all = [...open];
  open.clear();
  await Promise.all(all.map(close));
});

/**
 * Closes the server of an application with its connections, and then the application. Otherwise the shutdown would wait
 * for more requests, up to a second for the spare connection that `fetch` opens after an abort.
 */
export function close(app: INestApplication): Promise<void> {
  const server = app.getHttpServer() as Server;
  if (server.listening) server.close();
  server.closeAllConnections();
  return app.close();
}

/** Starts an application without mocks. It is closed after the test, also if it does not start. */
export async function start(metadata: ModuleMetadata, log: Log = new Log()): Promise<INestApplication> {
  const app = await create(metadata, log);
  open.add(app);
  await app.init();
  return app;
}

/** Creates an application without starting it. The test has to close it. */
export async function create(metadata: ModuleMetadata, log: Log = new Log()): Promise<INestApplication> {
  const module = await Test.createTestingModule(metadata).setLogger(log).compile();
  return module.createNestApplication({ forceCloseConnections: true });
}

/** Starts an application with the class and a TestingBackend. Returns the instance and its locks. */
export async function startWith<Instance>(type: Type<Instance>): Promise<[Instance, LockService]> {
  const app = await start({ imports: [LockModule.forRoot({ backend: new TestingBackend() })], providers: [type] });
  return [app.get(type), app.get(LockService)];
}

/** Takes the key from an application of `startWith`. */
export function lose(locks: LockService, key: string): Promise<void> {
  return (locks.backend as TestingBackend).revoke(key);
}

/** Returns the lines of the LockConfigError with which the application fails to start. */
export async function problemsOf(metadata: ModuleMetadata): Promise<string[]> {
  const error = await errorOf(start(metadata));
  expect(error).toBeInstanceOf(LockConfigError);
  return (error as Error).message.split('\n');
}

/** Starts an application that listens for HTTP. Returns a function that sends requests to it. */
export async function serve(metadata: ModuleMetadata, log: Log = new Log()): Promise<Client> {
  const app = await start(metadata, log);
  // Only the client closes an idle connection. The server could do it just when the next request is on its way.
  (app.getHttpServer() as Server).keepAliveTimeout = 0;
  await app.listen(0, '127.0.0.1');
  const url = await app.getUrl();
  return Object.assign((path: string, init?: RequestInit) => fetch(`${url}${path}`, init), { app });
}

export interface Client {
  (path: string, init?: RequestInit): Promise<Response>;
  readonly app: INestApplication;
}

/** A body that runs until `open` is called. Counts how many callers run it at once. */
export class Room {
  inside = 0;
  most = 0;
  visits = 0;
  private opened: Promise<void>;
  private resolve!: () => void;

  constructor() {
    this.opened = new Promise((resolve) => (this.resolve = resolve));
  }

  /** Lets the present and all later calls of `stay` return. */
  open(): void {
    this.resolve();
  }

  enter(): void {
    this.visits += 1;
    this.inside += 1;
    this.most = Math.max(this.most, this.inside);
  }

  leave(): void {
    this.inside -= 1;
  }

  async stay(): Promise<void> {
    this.enter();
    try {
      await this.opened;
    } finally {
      this.leave();
    }
  }
}

/** Waits for five turns of the event loop, so that calls which may run at once do. Use `until` to wait for I/O. */
export async function aMoment(): Promise<void> {
  for (let turn = 0; turn < 5; turn += 1) await new Promise((resolve) => setImmediate(resolve));
}

/** Stops the time until the end of the test. Only `pass` moves it. */
export function stopTime(): void {
  jest.useFakeTimers({ doNotFake: ['setImmediate', 'nextTick', 'queueMicrotask'] });
}

export async function pass(seconds: number): Promise<void> {
  await jest.advanceTimersByTimeAsync(seconds * 1_000);
  await aMoment();
}

/** Polls until the condition is true, also while the time is stopped. Rejects after two minutes of real time. */
export async function until(condition: () => boolean | Promise<boolean>): Promise<void> {
  const deadline = performance.now() + 120_000;
  while (!(await condition())) {
    if (performance.now() > deadline) throw new Error(`not true within two minutes: ${String(condition)}`);
    await sleep(2);
  }
}

/** Returns how many claims hold the key, and how many callers wait for it, in the queue or in memory. */
export async function queueOf(locks: LockManager, key: string): Promise<{ holders: number; waiters: number }> {
  const report: LockInfo = await locks.inspect(key);
  const claims = [...report.holders, ...report.waiters];
  const behind = claims.reduce((sum, { callersBehind }) => sum + callersBehind, 0);
  return { holders: report.holders.length, waiters: report.waiters.length + behind };
}

export const emptyQueue = { holders: 0, waiters: 0 };
export const held = { holders: 1, waiters: 0 };

/** Returns the error with which the promise rejects. */
export async function errorOf(promise: Promise<unknown>): Promise<unknown> {
  try {
    await promise;
  } catch (error) {
    return error;
  }
  throw new Error('the promise did not reject');
}
