import { spawn } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { ROOT } from '../../../support/repository/source.js';
import { startMariaDb } from '../../../support/servers/mariadb-server.js';
import { type PostgresServer, startPostgres } from '../../../support/servers/postgres-server.js';
import { type HttpResponse, send } from './http.js';
import { type SampleProcess, useTwoReplicas } from './sample-process.js';

const CLIENTS = 40;

let postgres: PostgresServer;
beforeAll(async () => {
  postgres = await startPostgres();
  const page = readFileSync(join(ROOT, 'docs/recipes/book-a-room.md'), 'utf8');
  for (const [, sql] of page.matchAll(/```sql\n(.*?)```/gs)) await postgres.admin.query(sql!);
});
afterAll(() => postgres?.stop());

const onPostgres = () => ({ DATABASE_URL: postgres.url });

/** Returns a function that sends a request to the replicas in turns. */
function inTurns(replicas: readonly SampleProcess[]) {
  let sent = 0;
  return (path: string, key: string | undefined, content: object = {}): Promise<HttpResponse> => {
    const headers = key === undefined ? {} : { 'idempotency-key': key };
    return send('POST', `${replicas[(sent += 1) % 2]!.url}/${path}`, content, headers);
  };
}

function statuses(answers: readonly HttpResponse[]): number[] {
  return answers.map(({ status }) => status).toSorted((a, b) => a - b);
}

describe('the recipe "Preventing double bookings" with two replicas', () => {
  const post = inTurns(useTwoReplicas('docs/snippets/book-a-room/postgres/app.module.ts', onPostgres));
  const book = (room: number, from: string, to: string, key?: string): Promise<HttpResponse> =>
    post(`rooms/${room}/bookings`, key, { from: `2030-01-01T${from}Z`, to: `2030-01-01T${to}Z` });

  it('books a room for one of many clients whose times overlap', async () => {
    const answers = await Promise.all(
      Array.from({ length: CLIENTS }, (_, n) => book(1, `10:${10 + n}`, `12:${10 + n}`, `blue-${n}`)),
    );
    expect(statuses(answers)).toEqual([201, ...Array<number>(CLIENTS - 1).fill(409)]);
    const booked = answers.find(({ status }) => status === 201)!.body as { to: string };
    const next = await book(1, booked.to.slice(11, 16), '23:00', 'next');
    expect(next.status).toBe(201);
    expect((await book(2, '10:30', '11:30', 'other room')).status).toBe(201);
  });

  it('answers a repeated request with the first booking', async () => {
    const answers = await Promise.all(Array.from({ length: 10 }, () => book(3, '10:00', '12:00', 'double click')));
    expect(new Set(answers.map(({ status, body }) => JSON.stringify([status, body]))).size).toBe(1);
    expect(answers[0]).toMatchObject({ status: 201, body: { room: 3, from: '2030-01-01T10:00:00.000Z' } });
    expect((await book(3, '10:00', '12:00', 'later')).status).toBe(409);
  });

  it('refuses a key that was used for another booking, and books nothing then', async () => {
    await book(4, '10:00', '12:00', 'white');
    expect((await book(4, '13:00', '14:00', 'white')).status).toBe(422);
    expect((await book(4, '13:00', '14:00', 'other')).status).toBe(201);
  });

  it('refuses a missing key, and a booking without a duration', async () => {
    const answers = [await book(5, '15:00', '16:00'), await book(5, '17:00', '17:00', 'empty')];
    expect(statuses(answers)).toEqual([400, 400]);
  });
});

describe('the recipe "Preventing overselling" with two replicas', () => {
  const post = inTurns(useTwoReplicas('test/compat/servers/samples/tickets.module.ts', onPostgres));
  const open = (concert: string, seats: number): Promise<unknown> =>
    postgres.admin.query('INSERT INTO concert (id, seats_left) VALUES ($1, $2)', [concert, seats]);
  const sold = async (concert: string): Promise<unknown> => {
    const tickets = 'SELECT count(*)::int FROM ticket WHERE ticket.concert = concert.id';
    const sql = `SELECT seats_left, (${tickets}) AS tickets FROM concert WHERE id = $1`;
    return (await postgres.admin.query(sql, [concert])).rows[0];
  };

  it('sells each seat once', async () => {
    await open('jazz', 10);
    const answers = await Promise.all(
      Array.from({ length: CLIENTS }, (_, n) => post('concerts/jazz/tickets', `jazz-${n}`)),
    );
    expect(statuses(answers)).toEqual([...Array<number>(10).fill(201), ...Array<number>(CLIENTS - 10).fill(409)]);
    expect(await sold('jazz')).toEqual({ seats_left: 0, tickets: 10 });
  });

  it('answers a repeated request with the first ticket, also when no seat is left', async () => {
    await open('opera', 1);
    const answers = await Promise.all(Array.from({ length: 10 }, () => post('concerts/opera/tickets', 'double click')));
    expect(new Set(answers.map(({ status, body }) => JSON.stringify([status, body]))).size).toBe(1);
    expect(answers[0]).toMatchObject({ status: 201, body: { concert: 'opera' } });
    expect(await sold('opera')).toEqual({ seats_left: 0, tickets: 1 });
    expect((await post('concerts/jazz/tickets', 'double click')).status).toBe(422);
  });
});

it('a room on MariaDB is booked once, and a repeated request gets the first booking', async () => {
  const server = await startMariaDb();
  try {
    const program = join(import.meta.dirname, 'rooms.process.ts');
    const loader = ['--disable-warning=ExperimentalWarning', '--import', './test/support/processes/typescript.mjs'];
    const child = spawn(process.execPath, [...loader, program, server.url], { timeout: 100_000 });
    const [stdout, stderr] = await Promise.all([text(child.stdout), text(child.stderr)]);
    expect(stderr).toBe('');
    const refused = Array<string>(19).fill('Room 1 is taken at that time');
    expect(JSON.parse(stdout)).toEqual({ refused, repeated: true, bookings: 1 });
  } finally {
    await server.stop();
  }
});
