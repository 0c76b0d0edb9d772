import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { type PostgresServer, startPostgres } from '../../../support/servers/postgres-server.js';
import { type HttpResponse, send } from './http.js';
import { PaymentProvider } from './payment-provider.js';
import { SampleProcess } from './sample-process.js';

describe('docs/recipes/charge-once.md with three replicas', () => {
  const replicas: SampleProcess[] = [];
  let postgres: PostgresServer;
  let provider: PaymentProvider;

  beforeAll(async () => {
    postgres = await startPostgres();
    provider = await new PaymentProvider().start();
    replicas.push(...(await Promise.all([startReplica(), startReplica(), startReplica()])));
  });
  afterAll(async () => {
    await Promise.all(replicas.map((replica) => replica.stop()));
    await provider?.stop();
    await postgres?.stop();
  });

  it('charges a booking once, if both replicas get the request of two browser tabs several times', async () => {
    const sent = ['tab 1', 'tab 2', 'tab 1', 'tab 2'].flatMap((key) => [pay(0, 1, key), pay(1, 1, key)]);
    const answers = await Promise.all(sent);
    expect(answers[0]).toMatchObject({ status: 201, body: { booking: 1, amount: 10, status: 'paid' } });
    expect(answers.map(({ status, body }) => [status, body])).toEqual(answers.map(() => [201, answers[0]!.body]));
    expect(provider.charged).toEqual([1]);
  });

  it('answers a repeated request as the first one after a refusal, and lets the client try again', async () => {
    const declined = { status: 201, body: { booking: 2, key: 'empty card', status: 'declined' } };
    expect(await pay(0, 2, 'empty card', 5000)).toMatchObject(declined);
    expect(await pay(1, 2, 'empty card', 5000)).toMatchObject(declined);
    expect(await pay(0, 2, 'other card')).toMatchObject(paid(2, 'other card'));
    expect(await pay(1, 2, 'empty card', 5000)).toMatchObject(declined);
    expect(chargesOf(2)).toBe(1);
  });

  it('charges two bookings whose clients choose the same key', async () => {
    expect(await pay(0, 3, 'same')).toMatchObject(paid(3, 'same'));
    expect(await pay(0, 4, 'same')).toMatchObject(paid(4, 'same'));
    expect([chargesOf(3), chargesOf(4)]).toEqual([1, 1]);
  });

  it('rejects a request without a key or without a positive amount', async () => {
    const answers = await Promise.all([pay(0, 5, ''), pay(0, 5, 'a', -10)]);
    expect(answers.map(({ status }) => status)).toEqual([400, 400]);
    expect(chargesOf(5)).toBe(0);
  });

  it('charges once if the clients spell the ID of a booking in different ways', async () => {
    const answers = await Promise.all([pay(0, '9', 'a'), pay(1, '09', 'b'), pay(1, '+9', 'c')]);
    expect(answers.map(({ status }) => status)).toEqual([201, 201, 400]);
    expect(answers[1].body).toEqual(answers[0].body);
    expect(chargesOf(9)).toBe(1);
  });

  // At the same time, because each waits for the end of a lease.
  it.concurrent(
    'charges once if a replica is killed after the charge, also if the next request has another key',
    async () => {
      const charged = provider.hold(6);
      const lost = expect(pay(2, 6, 'first tab')).rejects.toThrow();
      await charged;
      await replicas[2]!.stop('SIGKILL');
      await lost;
      expect(await pay(1, 6, 'second tab')).toMatchObject(paid(6, 'first tab'));
      expect(chargesOf(6)).toBe(1);
    },
  );

  it.concurrent('charges once if a replica is paused for longer than its lease', async () => {
    const charged = provider.hold(7);
    const late = pay(0, 7, 'a');
    const answer = await charged;
    replicas[0]!.pause();
    try {
      answer();
      expect(await pay(1, 7, 'b')).toMatchObject(paid(7, 'a'));
    } finally {
      replicas[0]!.resume();
    }
    expect(await late).toMatchObject(paid(7, 'a'));
    expect(chargesOf(7)).toBe(1);
  });

  it('charges once, although the provider has forgotten the key when the client repeats its request', async () => {
    await pay(0, 8, 'a');
    provider.forgetKeys();
    expect(await pay(1, 8, 'a')).toMatchObject(paid(8, 'a'));
    expect(chargesOf(8)).toBe(1);
  });

  function startReplica(): Promise<SampleProcess> {
    return SampleProcess.start('docs/snippets/charge-once/app.module.ts', {
      DATABASE_URL: postgres.url,
      PROVIDER_URL: provider.url,
    });
  }

  function pay(replica: number, booking: number | string, key: string, amount = 10): Promise<HttpResponse> {
    const url = `${replicas[replica]!.url}/bookings/${booking}/pay`;
    return send('POST', url, { amount }, key === '' ? {} : { 'idempotency-key': key });
  }

  function paid(booking: number, key: string): Partial<HttpResponse> {
    return { status: 201, body: { booking, key, amount: 10, status: 'paid' } };
  }

  function chargesOf(booking: number): number {
    return provider.charged.filter((charged) => charged === booking).length;
  }
});
