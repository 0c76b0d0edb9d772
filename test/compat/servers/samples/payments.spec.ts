import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { type PostgresServer, startPostgres } from '../../../support/servers/postgres-server.js';
import { type HttpResponse, send } from './http.js';
import { PaymentProvider } from './payment-provider.js';
import { SampleProcess } from './sample-process.js';

describe('sample 03-payments with three replicas', () => {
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
    const sent = ['tab 1', 'tab 2', 'tab 1', 'tab 2'].flatMap((key) => [pay(0, 'a', key), pay(1, 'a', key)]);
    const answers = await Promise.all(sent);
    expect(answers[0]).toMatchObject({ status: 201, body: { booking: 'a', amount: 10, status: 'paid' } });
    expect(answers.map(({ status, body }) => [status, body])).toEqual(answers.map(() => [201, answers[0]!.body]));
    expect(provider.charged).toEqual(['a']);
  });

  it('answers a repeated request as the first one after a refusal, and lets the client try again', async () => {
    const declined = { status: 201, body: { booking: 'b', key: 'empty card', status: 'declined' } };
    expect(await pay(0, 'b', 'empty card', 5000)).toMatchObject(declined);
    expect(await pay(1, 'b', 'empty card', 5000)).toMatchObject(declined);
    expect(await pay(0, 'b', 'other card')).toMatchObject(paid('b', 'other card'));
    expect(await pay(1, 'b', 'empty card', 5000)).toMatchObject(declined);
    expect(chargesOf('b')).toBe(1);
  });

  it('charges two bookings whose clients choose the same key', async () => {
    expect(await pay(0, 'c', 'same')).toMatchObject(paid('c', 'same'));
    expect(await pay(0, 'd', 'same')).toMatchObject(paid('d', 'same'));
    expect([chargesOf('c'), chargesOf('d')]).toEqual([1, 1]);
  });

  it('rejects a request without a key or without a positive amount', async () => {
    const answers = await Promise.all([pay(0, 'e', ''), pay(0, 'e', 'a', -10)]);
    expect(answers.map(({ status }) => status)).toEqual([400, 400]);
    expect(chargesOf('e')).toBe(0);
  });

  // At the same time, because each waits for the end of a lease.
  it.concurrent(
    'charges once if a replica is killed after the charge, also if the next request has another key',
    async () => {
      const charged = provider.hold('f');
      const lost = expect(pay(2, 'f', 'first tab')).rejects.toThrow();
      await charged;
      await replicas[2]!.stop('SIGKILL');
      await lost;
      expect(await pay(1, 'f', 'second tab')).toMatchObject(paid('f', 'first tab'));
      expect(chargesOf('f')).toBe(1);
    },
  );

  it.concurrent('charges once if a replica is paused for longer than its lease', async () => {
    const charged = provider.hold('g');
    const late = pay(0, 'g', 'a');
    const answer = await charged;
    replicas[0]!.pause();
    try {
      answer();
      expect(await pay(1, 'g', 'b')).toMatchObject(paid('g', 'a'));
    } finally {
      replicas[0]!.resume();
    }
    expect(await late).toMatchObject(paid('g', 'a'));
    expect(chargesOf('g')).toBe(1);
  });

  it('charges once, although the provider has forgotten the key when the client repeats its request', async () => {
    await pay(0, 'h', 'a');
    provider.forgetKeys();
    expect(await pay(1, 'h', 'a')).toMatchObject(paid('h', 'a'));
    expect(chargesOf('h')).toBe(1);
  });

  function startReplica(): Promise<SampleProcess> {
    return SampleProcess.start('03-payments', { DATABASE_URL: postgres.url, PROVIDER_URL: provider.url });
  }

  function pay(replica: number, booking: string, key: string, amount = 10): Promise<HttpResponse> {
    const url = `${replicas[replica]!.url}/bookings/${booking}/pay`;
    return send('POST', url, { amount }, key === '' ? {} : { 'idempotency-key': key });
  }

  function paid(booking: string, key: string): Partial<HttpResponse> {
    return { status: 201, body: { booking, key, amount: 10, status: 'paid' } };
  }

  function chargesOf(booking: string): number {
    return provider.charged.filter((charged) => charged === booking).length;
  }
});
