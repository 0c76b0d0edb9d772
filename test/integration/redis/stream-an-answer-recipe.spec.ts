import { once } from 'node:events';
import { get, type Server } from 'node:http';
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, it, jest } from '@jest/globals';
import { BadGatewayException, type INestApplication, type NestInterceptor } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { ExpressAdapter } from '@nestjs/platform-express';
import { FastifyAdapter } from '@nestjs/platform-fastify';
import { type LockModuleOptions, LockService } from 'nestjs-locked';
import { MemoryBackend } from 'nestjs-locked/memory';
import { RedisBackend } from 'nestjs-locked/redis';
import { AnswersController } from '../../../docs/snippets/stream-an-answer/answers.controller.js';
import { AnswersService } from '../../../docs/snippets/stream-an-answer/answers.service.js';
import { MessagesRepository } from '../../../docs/snippets/stream-an-answer/messages.repository.js';
import { ModelClient } from '../../../docs/snippets/stream-an-answer/model.client.js';
import { LogCollector } from '../../support/applications/apps.js';
import { createRootModule } from '../../support/applications/create-root-module.js';
import { type RedisServer, startRedisServer } from '../../support/servers/redis-server.js';
import { Deferred } from '../../support/time/deferred.js';
import { until } from '../../support/time/until.js';

type Step = 'first value' | 'second value' | 'save';

/** A model and a database, which pause before the step `pauseAt` until the test resolves `resumed`. */
class Chat implements ModelClient, MessagesRepository {
  readonly stored = new Map<number, string[]>();
  readonly resumed = new Deferred();
  pauseAt: Step | undefined;
  failAt: Step | undefined;
  pausedCount = 0;
  mostCalls = 0;
  private runningCalls = 0;

  async *stream(_messages: string[], signal?: AbortSignal): AsyncGenerator<string> {
    this.mostCalls = Math.max(this.mostCalls, ++this.runningCalls);
    try {
      await this.reach('first value', signal);
      yield 'Good';
      await this.reach('second value', signal);
      yield ' day';
    } finally {
      this.runningCalls -= 1;
    }
  }

  async find(id: number): Promise<string[]> {
    return this.stored.get(id) ?? [];
  }

  async save(id: number, messages: string[]): Promise<void> {
    await this.reach('save');
    this.stored.set(id, messages);
  }

  private async reach(step: Step, signal?: AbortSignal): Promise<void> {
    if (step === this.failAt) throw new BadGatewayException();
    if (step !== this.pauseAt) return;
    this.pausedCount += 1;
    await Promise.race([this.resumed.promise, ...(signal ? [once(signal, 'abort')] : [])]);
    signal?.throwIfAborted();
  }
}

let redis: RedisServer;

beforeAll(async () => {
  redis = await startRedisServer();
});
afterAll(() => redis?.stop());

// The section "Saving with a fence" is tested in test/e2e/fence.spec.ts.
describe.each([
  ['Express', ExpressAdapter],
  ['Fastify', FastifyAdapter],
])('the recipe "Streaming an answer" on %s', (_, Adapter) => {
  const ANSWER = { status: 200, text: 'Good day', hasErrorEvent: false };
  const apps: INestApplication[] = [];
  let first: INestApplication;
  let second: INestApplication;
  let locks: LockService;
  let chat: Chat;
  let log: LogCollector;

  beforeEach(async () => {
    await redis.admin.flushall();
    chat = new Chat();
    log = new LogCollector();
    [first, second] = [await start(), await start()];
    locks = second.get(LockService);
  });
  afterEach(async () => {
    chat.resumed.resolve();
    for (const app of apps.splice(0)) {
      (app.getHttpServer() as Server).closeAllConnections();
      await app.close();
    }
  });

  it('calls the model three at a time, and refuses a busy conversation without waiting for a slot', async () => {
    chat.pauseAt = 'second value';
    const ids = [1, 2, 3, 4, 5, 6];
    const answers = ids.map((id) => ask(id % 2 === 0 ? first : second, id));
    await until('three answers run', () => chat.pausedCount >= 3);
    for (const id of ids)
      await until('the request has its key', async () => (await countCalls(`conversation:${id}`)) > 0);
    const refusals = await Promise.all(ids.map((id) => ask(first, id)));
    expect(refusals.map(({ status }) => status)).toEqual(ids.map(() => 423));
    chat.resumed.resolve();
    expect(await Promise.all(answers)).toEqual(ids.map(() => ANSWER));
    expect([...chat.stored.values()]).toEqual(ids.map(() => ['Hello', 'Good day']));
    expect([chat.mostCalls, log.errors]).toEqual([3, []]);
  });

  it('responds with 423 if the provider stays busy, and frees the conversation', async () => {
    const impatient = await start({ backend: new MemoryBackend(), waitMs: 50 });
    locks = impatient.get(LockService);
    const lock = await locks.acquire('model-provider');
    expect((await ask(impatient)).status).toBe(423);
    await lock.release();
    await expectFreeKeys();
  });

  it('reports a busy key as an error event if the route has an interceptor', async () => {
    const intercepted = await start(
      { backend: new MemoryBackend(), waitMs: 50 },
      { intercept: (_context, next) => next.handle() },
    );
    locks = intercepted.get(LockService);
    const lock = await locks.acquire('model-provider');
    expect(await ask(intercepted)).toEqual({ status: 200, text: '', hasErrorEvent: true });
    await lock.release();
    expect(await ask(intercepted)).toEqual(ANSWER);
  });

  it('loses no message if the user leaves while the answer is saved, and asks again', async () => {
    chat.pauseAt = 'save';
    await askAndLeave(() => chat.pausedCount === 1);
    // On a slow machine, the two seconds of the recipe may pass.
    const answer = until('the user has an answer', async () => (await ask(second)).status === 200);
    await until(
      'the request has arrived',
      async () => chat.pausedCount > 1 || (await countCalls('conversation:7')) > 1,
    );
    chat.resumed.resolve();
    await answer;
    expect(await chat.find(7)).toEqual(['Hello', 'Good day', 'Hello', 'Good day']);
  });

  it.each(['conversation:7', 'model-provider'])(
    'does not call the model if the client leaves while %s is busy',
    async (key) => {
      const lock = await locks.acquire(key);
      const answer = jest.spyOn(first.get(AnswersService), 'answer');
      await askAndLeave(async () =>
        key === 'model-provider' ? (await countCalls(key)) > 1 : answer.mock.calls.length > 0,
      );
      await lock.release();
      await expectFreeKeys();
      expect(chat.mostCalls).toBe(0);
    },
  );

  describe.each<Step>(['first value', 'second value'])('if the client leaves before the %s', (step) => {
    it('stops the model, and frees both keys', async () => {
      chat.pauseAt = step;
      await askAndLeave(() => chat.pausedCount === 1);
      await expectFreeKeys();
      expect(await chat.find(7)).toEqual([]);
    });

    it('saves the whole answer without the signal, and frees both keys', async () => {
      const answers = first.get(AnswersService);
      const answer = answers.answer.bind(answers);
      jest.spyOn(answers, 'answer').mockImplementation((id, question) => answer(id, question));
      chat.pauseAt = step;
      await askAndLeave(() => chat.pausedCount === 1);
      chat.resumed.resolve();
      await expectFreeKeys();
      expect(await chat.find(7)).toEqual(['Hello', 'Good day']);
    });
  });

  it.each<[Step, object]>([
    ['first value', { status: 502, text: '', hasErrorEvent: false }],
    ['second value', { status: 200, text: 'Good', hasErrorEvent: true }],
  ])('reports an error before the %s, and frees both keys', async (step, expected) => {
    chat.failAt = step;
    expect(await ask(first)).toEqual(expected);
    await expectFreeKeys();
  });

  it('logs a save that fails after the client has left', async () => {
    const error = new Error('The database is down');
    const save = jest
      .spyOn(chat, 'save')
      .mockImplementation(() => chat.resumed.promise.then(() => Promise.reject(error)));
    await askAndLeave(() => save.mock.calls.length === 1);
    chat.resumed.resolve();
    await locks.run('conversation:7', () => undefined);
    expect(log.errors).toEqual([error]);
  });

  it('sends an empty answer', async () => {
    jest.spyOn(chat, 'stream').mockImplementation(async function* () {});
    expect(await ask(first)).toEqual({ ...ANSWER, text: '' });
    await expectFreeKeys();
  });

  async function start(options: LockModuleOptions = {}, ...interceptors: NestInterceptor[]): Promise<INestApplication> {
    const providers = [
      AnswersService,
      ...[ModelClient, MessagesRepository].map((provide) => ({ provide, useValue: chat })),
    ];
    const module = createRootModule(
      { controllers: [AnswersController], providers },
      { backend: new RedisBackend({ url: redis.url }), waitMs: Infinity, ...options },
    );
    const app = await NestFactory.create<INestApplication>(module, new Adapter(), { logger: log, abortOnError: false });
    apps.push(app.useGlobalInterceptors(...interceptors));
    await app.listen(0, '127.0.0.1');
    await until('the backend responds', () => app.get(LockService).inspect('any'));
    return app;
  }

  async function ask(app: INestApplication, id = 7) {
    const response = await fetch(`${await app.getUrl()}/conversations/${id}/answer?question=Hello`);
    const body = await response.text();
    const text = Array.from(body.matchAll(/^data: \{"text":"(.*)"\}$/gm), ([, part]) => part).join('');
    return { status: response.status, text, hasErrorEvent: body.includes('event: error') };
  }

  /** Sends a request, and closes its connection when `isTime` is true. Resolves when the server has noticed that. */
  async function askAndLeave(isTime: () => boolean | Promise<boolean>): Promise<void> {
    const connection = once(first.getHttpServer(), 'connection');
    const request = get(`${await first.getUrl()}/conversations/7/answer?question=Hello`).on('error', () => undefined);
    const [socket] = await connection;
    const closed = new Promise((resolve) => socket.once('close', resolve));
    await until('it is time to leave', isTime);
    request.destroy();
    await closed;
  }

  async function countCalls(key: string): Promise<number> {
    const { holders, waiters } = await locks.inspect(key);
    return holders.length + waiters.length;
  }

  /** Expects that another replica gets both keys exclusively, and that no error was logged. */
  async function expectFreeKeys(): Promise<void> {
    await locks.run(['conversation:7', 'model-provider'], () => undefined);
    expect(log.errors).toEqual([]);
  }
});
