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
export class LogCollector implements Pick<Logger, Level> {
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

const openApps = new Set<INestApplication>();

afterEach(async () => {
  jest.useRealTimers();
  const all = [...openApps];
  openApps.clear();
  await Promise.all(all.map(closeApp));
});

/**
 * Closes the server of an application with its connections, and then the application. Otherwise the shutdown could wait
 * for the spare connection that `fetch` opens after an abort.
 */
export function closeApp(app: INestApplication): Promise<void> {
  const server = app.getHttpServer() as Server;
  if (server.listening) server.close();
  server.closeAllConnections();
  return app.close();
}

/** Starts an application without mocks. It is closed after the test, also if it does not start. */
export async function startApp(
  metadata: ModuleMetadata,
  log: LogCollector = new LogCollector(),
): Promise<INestApplication> {
  const app = await createApp(metadata, log);
  openApps.add(app);
  await app.init();
  return app;
}

/** Creates an application without starting it. The test has to close it. */
export async function createApp(
  metadata: ModuleMetadata,
  log: LogCollector = new LogCollector(),
): Promise<INestApplication> {
  const module = await Test.createTestingModule(metadata).setLogger(log).compile();
  return module.createNestApplication({ forceCloseConnections: true });
}

/** Starts an application with the class and a TestingBackend. Returns the instance and its locks. */
export async function startAppWith<Instance>(type: Type<Instance>): Promise<[Instance, LockService]> {
  const app = await startApp({ imports: [LockModule.forRoot({ backend: new TestingBackend() })], providers: [type] });
  return [app.get(type), app.get(LockService)];
}

/** Revokes the lock on a key in an application of `startAppWith`. */
export function revokeLock(locks: LockService, key: string): Promise<void> {
  return (locks.backend as TestingBackend).revoke(key);
}

/** Returns the lines of the LockConfigError with which the application fails to start. */
export async function getStartupProblems(metadata: ModuleMetadata): Promise<string[]> {
  const error = await captureError(startApp(metadata));
  expect(error).toBeInstanceOf(LockConfigError);
  return (error as Error).message.split('\n');
}

/** Starts an application that listens for HTTP. Returns a function that sends requests to it. */
export async function startHttpApp(
  metadata: ModuleMetadata,
  log: LogCollector = new LogCollector(),
): Promise<HttpClient> {
  const app = await startApp(metadata, log);
  // Only the client closes an idle connection. The server could do it just when the next request is on its way.
  (app.getHttpServer() as Server).keepAliveTimeout = 0;
  await app.listen(0, '127.0.0.1');
  const url = await app.getUrl();
  return Object.assign((path: string, init?: RequestInit) => fetch(`${url}${path}`, init), { app });
}

export interface HttpClient {
  (path: string, init?: RequestInit): Promise<Response>;
  readonly app: INestApplication;
}

/** A body that runs until `open` is called. Counts how many callers run it at once. */
export class CriticalSection {
  activeCount = 0;
  maxConcurrent = 0;
  entryCount = 0;
  private opened: Promise<void>;
  private resolve!: () => void;

  constructor() {
    this.opened = new Promise((resolve) => (this.resolve = resolve));
  }

  /** Lets the present and all later calls of `run` return. */
  open(): void {
    this.resolve();
  }

  enter(): void {
    this.entryCount += 1;
    this.activeCount += 1;
    this.maxConcurrent = Math.max(this.maxConcurrent, this.activeCount);
  }

  exit(): void {
    this.activeCount -= 1;
  }

  async run(): Promise<void> {
    this.enter();
    try {
      await this.opened;
    } finally {
      this.exit();
    }
  }
}

/** Waits for five turns of the event loop, so that calls which may run at once do. Use `until` to wait for I/O. */
export async function flushEventLoop(): Promise<void> {
  for (let turn = 0; turn < 5; turn += 1) await new Promise((resolve) => setImmediate(resolve));
}

/** Stops the time until the end of the test. Only `advanceSeconds` moves it. */
export function freezeTime(): void {
  jest.useFakeTimers({ doNotFake: ['setImmediate', 'nextTick', 'queueMicrotask'] });
}

export async function advanceSeconds(seconds: number): Promise<void> {
  await jest.advanceTimersByTimeAsync(seconds * 1_000);
  await flushEventLoop();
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
export async function getQueueCounts(locks: LockManager, key: string): Promise<{ holders: number; waiters: number }> {
  const report: LockInfo = await locks.inspect(key);
  const claims = [...report.holders, ...report.waiters];
  const delegate = claims.reduce((sum, { callersBehind }) => sum + callersBehind, 0);
  return { holders: report.holders.length, waiters: report.waiters.length + delegate };
}

export const emptyQueue = { holders: 0, waiters: 0 };
export const held = { holders: 1, waiters: 0 };

/** Returns the error with which the promise rejects. */
export async function captureError(promise: Promise<unknown>): Promise<unknown> {
  try {
    await promise;
  } catch (error) {
    return error;
  }
  throw new Error('the promise did not reject');
}
