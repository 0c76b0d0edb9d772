import { PassThrough } from 'node:stream';
import { afterEach, beforeEach, describe, expect, it, jest } from '@jest/globals';
import { Logger } from '@nestjs/common';
import { LockConfigError, LockManager, LockService } from 'nestjs-locked';
import { MemoryBackend } from 'nestjs-locked/memory';
import { INTERNALS } from '../../../../lib/core/api/internals.js';
import type { OpenBackendOptions } from '../../../../lib/features/cli/open-backend.js';
import type { Environment } from '../../../../lib/features/cli/options.js';
import { runCli } from '../../../../lib/features/cli/run-cli.js';
import { type ProcessReport, serializeReport } from '../../../../lib/features/diagnostics/reports/process-report.js';
import { POLL_INTERVAL_MS, ProcessReporter } from '../../../../lib/features/diagnostics/reports/process-reporter.js';
import type { JobRecord } from '../../../../lib/features/jobs/records/job-record.js';
import { VERSION } from '../../../../lib/utils/version.js';
import { advanceSeconds, freezeTime, until } from '../../../support/applications/apps.js';
import { FaultyNetwork, trackPromise } from '../../../support/backends/test-cluster.js';
import { calls, holds, process as createProcess, waits } from '../diagnostics/survey/snapshots.js';

const URL = 'redis://app:hunter%402@db:6379';
const DESCRIPTION = 'memory db, prefix nestjs-locked';

let backend: MemoryBackend;
let locks: LockManager;
let opened: OpenBackendOptions[];

beforeEach(() => {
  freezeTime();
  jest.setSystemTime(Date.UTC(2030, 0, 1, 3));
  backend = new MemoryBackend();
  locks = new LockManager({ backend, drainMs: 0, application: 'shop' });
  opened = [];
});

afterEach(() => locks.close());

interface RunSettings {
  readonly env?: Environment;
  readonly isTTY?: boolean;
  /** Returns everything that the user types. It is called when the question has been printed. */
  readonly answer?: () => string | Promise<string>;
}

/** Runs the command line on the memory backend, and lets the time pass until it has ended. */
async function run(
  argv: readonly string[],
  { env = { NESTJS_LOCKED_URL: URL }, isTTY = false, answer }: RunSettings = {},
) {
  const result = { code: -1, stdout: '', stderr: '' };
  const stdin = Object.assign(new PassThrough(), { isTTY });
  const stdout = { isTTY, write: (text: string) => (result.stdout += text) };
  const stderr = {
    async write(text: string) {
      result.stderr += text;
      if (text.includes('[y/N]')) stdin.end(await answer?.());
    },
  };
  const openBackend = async (options: OpenBackendOptions) => {
    opened.push(options);
    return { backend, description: DESCRIPTION };
  };
  void runCli(argv, { env, stdin, stdout, stderr }, { openBackend }).then((code) => (result.code = code));
  for (let step = 0; step < 1_000 && result.code === -1; step++) await advanceSeconds(step < 20 ? 0 : 0.1);
  return result;
}

async function runJson(argv: readonly string[], settings?: RunSettings): Promise<{ code: number; json: unknown }> {
  const { code, stdout } = await run([...argv, '--json'], settings);
  return { code, json: JSON.parse(stdout) };
}

async function getHolders(key: string): Promise<string[]> {
  return (await locks.inspect(key)).holders.map(({ claim }) => claim);
}

/** Lets `Orders.ship` hold the key for 8 s, while `Orders.cancel` waits for it with a claim of its own. */
async function hang(key: string): Promise<void> {
  await locks.acquire(key, { operation: 'Orders.ship' });
  void trackPromise(locks.acquire(key, { operation: 'Orders.cancel', waitMs: 600_000, mode: 'shared' }));
  await advanceSeconds(8);
}

/** Stores a report for the process of `locks`. */
async function report(facts: Partial<ProcessReport>): Promise<void> {
  const own = createProcess('own', facts);
  const value = serializeReport({ ...own, process: locks[INTERNALS].process ?? own.process });
  await backend.records.write('report/own', { value, ttlMs: 600_000 }, undefined);
}

describe('arguments', () => {
  it('prints the help and the version without a backend', async () => {
    const help = await run(['--help'], { env: {} });
    expect(help).toMatchObject({ code: 0, stdout: expect.stringMatching(/list \[START\][^]+Exit codes:/) });
    expect((await run(['release', '-h'])).stdout).toMatch(/^Usage: nestjs-locked release KEY[^]+--yes/);
    expect(await run(['--version'])).toMatchObject({ code: 0, stdout: `${VERSION}\n` });
    expect(opened).toEqual([]);
  });

  it('prefers an option to its variable, and ignores an empty variable', async () => {
    const env = { NESTJS_LOCKED_URL: URL, NESTJS_LOCKED_PREFIX: 'shop', NESTJS_LOCKED_TABLE: '' };
    await run(['list'], { env });
    await run(['list', '--url', 'redis://other', '--prefix', 'mail'], { env });
    expect(opened).toMatchObject([
      { url: URL, prefix: 'shop', table: undefined },
      { url: 'redis://other', prefix: 'mail' },
    ]);
  });

  it('takes the database from its option or its variable', async () => {
    const env = { NESTJS_LOCKED_URL: URL, NESTJS_LOCKED_DATABASE: 'shop' };
    await run(['list'], { env });
    await run(['list', '--database', 'mail'], { env });
    expect(opened).toMatchObject([{ database: 'shop' }, { database: 'mail' }]);
  });

  it.each([
    [[], 'No command was given'],
    [['list', '--redis-client=s3cret'], '--redis-client must be cluster or standalone'],
    [['s3cret'], 'Unknown command'],
    [['list', '--password=s3cret'], 'Unknown option --password'],
    [['list', '--urlredis:s3cret'], 'Unknown option.'],
    [['list', '--json=s3cret'], '--json'],
    [['list', '--url'], '--url'],
    [['list', '--url='], 'No backend was given'],
    [['list', '--yes'], 'list has no option --yes'],
    [['list', '--limit', 's3cret'], '--limit must be'],
    [['list', '--timeout', '0'], '--timeout must be'],
    [['status', 's3cret'], 'status takes no argument'],
    [['release'], 'release needs a KEY'],
    [['release', 'a', 's3cret'], 'only one argument'],
  ])('refuses %j with exit code 2, and repeats no value', async (argv, message) => {
    const result = await run(argv);
    expect(result).toEqual({ code: 2, stdout: '', stderr: expect.stringContaining(message) });
    expect(result.stderr).not.toContain('s3cret');
    expect(opened).toEqual([]);
  });
});

describe('status', () => {
  it('exits with 0 if nothing is stored, and says that the prefix may be wrong', async () => {
    const stdout = expect.stringContaining('The application is idle, or it uses another prefix or table.');
    expect(await run(['status'])).toMatchObject({ code: 0, stdout });
    expect(await runJson(['status'])).toMatchObject({
      code: 0,
      json: { state: 'ok', findings: [], gaps: [] },
    });
  });

  it('names a long hold that has failed no call, and exits with 0', async () => {
    await hang('order:7');
    expect(await run(['status'])).toMatchObject({
      code: 0,
      stdout: expect.stringMatching(/NOTICE since 2030-01-01 03:00:\d\d UTC.+\n {2}`Orders\.ship`/),
    });
    expect(await runJson(['status'])).toMatchObject({ code: 0, json: { findings: [{ keys: ['order:7'] }] } });
  });

  it('has one row for each operation, the worst first', async () => {
    const failing = calls('timedOut', 'order:7', 3);
    const operations = [{ name: 'Orders.list', counts: { ran: [90] }, failures: [] }, ...failing.operations];
    const value = serializeReport(createProcess('web-1', { ...failing, operations, state: 'idle' }));
    await backend.records.write('report/1', { value, ttlMs: 600_000 }, undefined);
    const { code, stdout } = await run(['status']);
    expect(code).toBe(1);
    expect(stdout).toContain(
      [
        'OPERATION    RAN  BUSY  TIMED OUT  LOST  LOCK FAILED',
        'Orders.pay   0    0     3          0     0',
        'Orders.list  90   0     0          0     0',
      ].join('\n'),
    );
    const row = { operation: 'Orders.pay', severity: 'warning', ran: 0, busy: 0, timedOut: 3, lost: 0, failed: 0 };
    expect(await runJson(['status'])).toMatchObject({
      json: { findings: [{ operation: 'Orders.pay' }], operations: [row, { severity: null }] },
    });
  });

  it('says what it could not check, and exits with 4', async () => {
    await backend.records.write('job/future', { value: '{"format":99}', ttlMs: 600_000 }, undefined);
    const { code, stdout } = await run(['status']);
    expect({ code, stdout }).toEqual({ code: 4, stdout: expect.stringContaining('Not checked:\n- ') });
    expect(stdout).not.toContain('Nothing is wrong');
    expect(await runJson(['list'])).toMatchObject({ code: 0, json: { gaps: [{ kind: 'unreadable' }] } });
    expect((await run(['jobs'])).stdout).toContain('Not checked:');
  });
});

describe('status with a short timeout', () => {
  it('stops watching in time, and says so', async () => {
    const anonymous = new LockManager({ backend, drainMs: 0, diagnostics: false });
    await anonymous.acquire('order:7');
    void trackPromise(anonymous.acquire('order:7', { waitMs: 600_000, mode: 'shared' }));
    expect(await runJson(['status', '--timeout', '3'])).toMatchObject({
      code: 4,
      json: { gaps: [{ kind: 'unwatched' }] },
    });
    await anonymous.close();
  });

  it('keeps its findings if a listing is too slow', async () => {
    const now = Date.now();
    const record: JobRecord = {
      format: 1,
      epoch: 'e',
      revision: 1,
      schedule: '0 * * * *',
      epochStartedAt: 0,
      cursor: now,
      nextTick: now + 3_600_000,
      running: [],
      recent: [{ id: 'a', tick: now, startedAt: now, outcome: 'failed' }],
      lastError: { id: 'a', text: 'Error [ECONNREFUSED]' },
    };
    await backend.records.write('job/Reports.send', { value: JSON.stringify(record), ttlMs: 600_000 }, undefined);
    jest.spyOn(backend, 'list').mockImplementation(async function* () {
      yield await new Promise<never>(() => undefined);
    });
    expect(await runJson(['status', '--timeout', '5'])).toMatchObject({
      code: 1,
      json: {
        findings: [{ job: 'Reports.send', sentence: expect.stringContaining('Error [ECONNREFUSED]') }],
        gaps: [{ kind: 'unread-keys' }],
      },
    });
  });
});

it('list and jobs exit with 4 if a listing fails, and print no password', async () => {
  jest.spyOn(backend, 'list').mockImplementation(() => {
    throw new Error('refused hunter@2');
  });
  jest.spyOn(backend.records, 'list').mockImplementation(async function* (prefix) {
    if (prefix.startsWith('job')) throw new Error('refused hunter@2');
    yield* [];
  });
  for (const argv of [['list'], ['jobs'], ['list', '--json'], ['jobs', '--json']]) {
    const { code, stdout } = await run(argv);
    expect([code, stdout]).toEqual([4, expect.stringContaining('refused ***')]);
    expect(stdout).not.toContain('hunter');
  }
});

it('redacts the error that any kind of finding quotes, but not the key that it names', async () => {
  const now = Date.now();
  const entry = { id: 'a', tick: now, startedAt: now, outcome: 'failed' };
  const record = { format: 1, revision: 1, schedule: '0 * * * *', cursor: now, running: [], recent: [entry] };
  const value = JSON.stringify({ ...record, lastError: { id: 'a', text: 'Error: refused hunter@2' } });
  await backend.records.write('job/mail: https://m.social/@bob', { value, ttlMs: 600_000 }, undefined);
  const { stdout } = await run(['status']);
  expect(stdout).toMatch(/`mail: https:\/\/m\.social\/@bob`.+Error: refused \*{3}\n/);
});

it('prints keys and the description unchanged, even if they look like credentials', async () => {
  const key = 'memory:https://m.social/@bob';
  const env = { NESTJS_LOCKED_URL: 'redis://app:memory@db' };
  await hang(key);
  for (const argv of [['list'], ['status'], ['status', '--json'], ['release', key]]) {
    const { stdout, stderr } = await run(argv, { env });
    expect(stdout + stderr).toContain(key);
    expect(stdout + stderr).not.toContain('***');
  }
});

describe('list and inspect', () => {
  it('lists the keys in trouble first, and says how many it leaves out', async () => {
    await Promise.all(['a', 'order:1', 'order:2'].map((key) => locks.acquire(key)));
    await hang('order:7');
    const { code, stdout } = await run(['list', 'order:', '--limit', '2']);
    expect(code).toBe(0);
    expect(stdout.split('\n').slice(0, 6)).toEqual([
      DESCRIPTION,
      '',
      expect.stringMatching(/^KEY {6}HELD BY +FOR +HOLDERS {2}WAITING {2}BUSY {2}TIMED OUT {2}FINDING$/),
      expect.stringMatching(/^order:7 {2}Orders\.ship on .+ \d+ s +1 +1 +0 /),
      expect.stringMatching(/^order:1 {2}a caller on /),
      '1 more key. Raise --limit to see more.',
    ]);
    expect(await runJson(['list', 'a'])).toMatchObject({ json: { locks: [{ key: 'a' }], lockCount: 1 } });
  });

  it('shows each claim of a key', async () => {
    expect(await run(['inspect', 'order:7'])).toMatchObject({ code: 0, stdout: expect.stringContaining('is free') });
    await hang('order:7');
    const [claim] = await getHolders('order:7');
    const { stdout } = await run(['inspect', 'order:7']);
    expect(stdout).toMatch(new RegExp(`\n${claim} +holds +Orders\\.ship on .+\n.+ waits +Orders\\.cancel on `));
    expect(await runJson(['inspect', 'order:7'])).toMatchObject({
      json: { key: 'order:7', holders: [{ claim, fencingToken: expect.stringMatching(/^\d+$/) }], waiters: [{}] },
    });
  });

  it('counts the holders of a semaphore, and tells those of one process apart', async () => {
    for (const operation of ['Chat.ask', 'Chat.embed']) {
      await locks.acquire('pool', { operation, mode: { limit: 3 } });
      await advanceSeconds(4);
    }
    await report({ holding: [holds('pool', 'Chat.ask', { heldMs: 8_000 })] });
    expect((await run(['list'])).stdout).toMatch(/\npool .+ 8 s +2 +0 +0 /);
    expect(await runJson(['list'])).toMatchObject({ json: { locks: [{ holderCount: 2 }] } });
    expect((await run(['inspect', 'pool'])).stdout).toMatch(
      /Chat\.ask .+ 8 s .+\n.+Chat\.embed .+ 4 s .+\n2 holders, 0 callers waiting\.\n$/,
    );
  });

  it('shows the number of readers as a minimum, because they can share a claim', async () => {
    for (let count = 0; count < 3; count++) await locks.acquire('page', { mode: 'shared' });
    expect((await run(['list'])).stdout).toMatch(/\npage .+ s +1\+ +0 +0 /);
    expect((await run(['inspect', 'page'])).stdout).toContain('At least 1 holder, 0 callers waiting. Callers of one');
  });

  it('counts the same waiters in both commands, although they share a claim', async () => {
    await hang('order:7');
    await report({ waiting: [waits('order:7', 'Orders.cancel', { waiterCount: 3 })] });
    expect(await runJson(['list'])).toMatchObject({ json: { locks: [{ waiterCount: 3 }] } });
    expect(await runJson(['inspect', 'order:7'])).toMatchObject({ json: { waiters: [{}], waiterCount: 3 } });
    expect((await run(['inspect', 'order:7'])).stdout).toContain(
      '\n3 callers waiting. Callers of one process can share a row.\n',
    );
  });

  it('does not print the age of a claim as the wait of the caller that has taken it over', async () => {
    await locks.acquire('order:7');
    for (let seconds = 0; seconds < 77; seconds += 1) {
      void trackPromise(locks.acquire('order:7', { operation: 'Orders.cancel', waitMs: 5_000 }));
      await advanceSeconds(1);
    }
    expect((await run(['inspect', 'order:7'])).stdout).toMatch(/ waits +Orders\.cancel on \S+ +- /);
  });

  it('escapes the characters of a key that would control the terminal, and keeps the key exact in JSON', async () => {
    const key = 'a\u009b2J\u202e\u{e0041}';
    await locks.acquire(key, { operation: '\u001b[2J\n' });
    const results = [await run(['list']), await run(['list', '--json']), await run(['release', key])];
    expect(results[0]?.stdout).toContain('a\\u{9b}2J\\u{202e}\\u{e0041}');
    expect(JSON.parse(results[1]?.stdout ?? '')).toMatchObject({ locks: [{ key }] });
    for (const { stdout, stderr } of results) expect(stdout + stderr).toMatch(/^[ -~\n]+$/);
  });

  it('uses colors only on a terminal, and not with NO_COLOR', async () => {
    expect((await run(['status'], { isTTY: true })).stdout).toContain('\u001b[32mNothing is stored here.');
    const env = { NESTJS_LOCKED_URL: URL, NO_COLOR: '1' };
    expect((await run(['status'], { isTTY: true, env })).stdout).not.toContain('\u001b');
  });
});

describe('release', () => {
  it.each([
    ['y\n', true],
    [' YES', true],
    ['n\n', false],
    ['yesterday\n', false],
    ['\n', false],
    ['', false],
  ])('shows the holder, and takes the answer %j as %s', async (answer, isReleased) => {
    await locks.acquire('order:7', { operation: 'Orders.ship' });
    const { code, stderr } = await run(['release', 'order:7'], { answer: () => answer });
    expect(stderr).toMatch(/^order:7 is held by Orders\.ship on [^]+is not stopped[^]+Free the key\? \[y\/N\] \n$/);
    expect(code).toBe(isReleased ? 0 : 1);
    expect(await getHolders('order:7')).toHaveLength(isReleased ? 0 : 1);
  });

  it('does not ask with --yes, warns of a reservation, and exits with 1 for a free key', async () => {
    await locks.reserve('seat:7', { owner: 'ann', ttlMs: 3_600_000 });
    const { code, stdout, stderr } = await run(['release', 'seat:7', '--yes', '--json']);
    expect(stderr).toMatch(/a reservation of ann until 2030-01-01 04:00:00 UTC[^]+is not told.+\n$/);
    expect([code, JSON.parse(stdout)]).toMatchObject([
      0,
      { released: true, holder: { reservation: { owner: 'ann' } } },
    ]);
    expect(await runJson(['release', 'seat:7', '-y'])).toEqual({ code: 1, json: { released: false, holder: null } });
  });

  it('leaves a holder alone that took the key during the question, which has no time limit on a terminal', async () => {
    const first = await locks.acquire('order:7');
    const answer = async (): Promise<string> => {
      await first.release();
      await locks.acquire('order:7');
      await new Promise((resolve) => setTimeout(resolve, 20_000));
      return 'y\n';
    };
    const result = await run(['release', 'order:7', '--timeout', '10'], { answer, isTTY: true });
    expect(result).toMatchObject({ code: 1, stdout: expect.stringContaining('had released the key before') });
    expect(await getHolders('order:7')).toHaveLength(1);
  });

  it('gives up on an open pipe at the timeout, and ignores a late answer', async () => {
    await locks.acquire('order:7');
    const answer = () => new Promise<string>((resolve) => setTimeout(resolve, 5_000, 'y\n'));
    const result = await run(['release', 'order:7', '--timeout', '2'], { answer });
    expect(result).toMatchObject({ code: 2, stderr: expect.stringContaining('not answered within 2 s') });
    await advanceSeconds(5);
    expect(await getHolders('order:7')).toHaveLength(1);
  });

  it('needs --claim for a key with several holders, however many there are', async () => {
    for (let count = 0; count < 25; count++) await locks.acquire('pool', { mode: { limit: 25 } });
    const holders = await getHolders('pool');
    expect(await run(['release', 'pool', '-y'])).toMatchObject({ code: 2, stderr: expect.stringContaining('--claim') });
    expect(await run(['release', 'pool', '-y', '--claim', 'unknown'])).toMatchObject({ code: 1 });
    expect(await run(['release', 'pool', '-y', `--claim=${holders.pop()}`])).toMatchObject({ code: 0 });
    expect(await getHolders('pool')).toEqual(holders);
  });
});

it('jobs shows the next run, the last outcomes and the error of each job', async () => {
  expect((await run(['jobs'])).stdout).toContain('No job was found.');
  const now = Date.now();
  const record: JobRecord = {
    format: 1,
    epoch: 'e',
    revision: 1,
    schedule: '0 * * * *',
    epochStartedAt: 0,
    cursor: now,
    nextTick: now + 1_830_000,
    running: [],
    recent: [
      { id: 'b', tick: now, startedAt: now, outcome: 'failed' },
      { id: 'a', tick: now - 3_600_000, startedAt: now - 3_600_000, outcome: 'completed' },
    ],
    lastError: { id: 'b', text: 'Error: disk full' },
  };
  await backend.records.write('job/Reports.send', { value: JSON.stringify(record), ttlMs: 600_000 }, undefined);
  expect((await run(['jobs'])).stdout).toMatch(
    /\nReports\.send +0 \* \* \* \* +in 30 min +\+F +failed +Error: disk full\n/,
  );
  expect(await runJson(['jobs'])).toMatchObject({ code: 0, json: { jobs: [{ key: 'Reports.send' }], gaps: [] } });
});

it('remove-job ends the warning of an overdue job, and keeps its cursor', async () => {
  const cursor = Date.now() - 30 * 86_400_000;
  const record = { format: 1, revision: 1, schedule: '0 * * * * UTC', cursor, running: [], recent: [] };
  const value = JSON.stringify({ ...record, nextTick: cursor + 3_600_000 });
  await backend.records.write('job/Reports.send', { value, ttlMs: 600_000 }, undefined);
  expect(await run(['status'])).toMatchObject({ code: 1, stdout: expect.stringContaining('nestjs-locked remove-job') });
  expect(await runJson(['remove-job', 'Reports'])).toEqual({ code: 1, json: { removed: false } });
  expect(await runJson(['remove-job', 'Reports.send'])).toEqual({ code: 0, json: { removed: true } });
  expect(await run(['status'])).toMatchObject({ code: 0 });
  const stored = await backend.records.read('job/Reports.send');
  expect(JSON.parse(stored?.value ?? '')).toEqual({ ...record, revision: 2, schedule: null });
});

it.each([
  { error: new Error('READONLY'), code: 1, text: /a test lock has failed: READONLY/ },
  { error: new LockConfigError('permission denied'), code: 4, text: /Not checked:\n.+permission denied/ },
])('status exits with $code if its test lock fails with $error, and no other command takes one', async (row) => {
  const claim = backend.claim.bind(backend);
  const spy = jest
    .spyOn(backend, 'claim')
    .mockImplementation((request) => Object.assign(claim(request), { attempt: () => Promise.reject(row.error) }));
  for (const command of ['list', 'jobs']) expect(await run([command])).toMatchObject({ code: 0 });
  expect(spy).not.toHaveBeenCalled();
  expect(await run(['status'])).toMatchObject({ code: row.code, stdout: expect.stringMatching(row.text) });
});

it('status names the holder of a lost lock that keeps its key, whose process warns once', async () => {
  const warn = jest.spyOn(Logger.prototype, 'warn').mockImplementation(() => undefined);
  backend = new MemoryBackend({ expires: true });
  const network = Object.assign(new FaultyNetwork(backend), { hasSessions: true });
  const holder = new LockService({ backend: network, drainMs: 0 });
  const other = new LockManager({ backend, drainMs: 0 });
  const lock = await holder.acquire('order:7', { operation: 'Orders.pay' });
  void other.acquire('order:7', { waitMs: Infinity }).catch(() => undefined);
  network.fault = () => 'reply lost';
  await advanceSeconds(10);
  network.fault = () => 'none';
  // The reporter of the service polls on the real clock.
  const reporter = new ProcessReporter(holder[INTERNALS]);
  const polling = setInterval(() => reporter.poll(), POLL_INTERVAL_MS);
  await advanceSeconds(60);

  const { code, stdout } = await run(['status']);
  expect(stdout.replace(/\s+/g, ' ')).toMatch(
    /Orders\.pay.+order:7.+It has lost the lock, but the server keeps the key/,
  );
  expect(code).toBe(1);
  const getWarnings = () => warn.mock.calls.flat().filter((text) => String(text).includes('the server keeps'));
  await until(() => getWarnings().length > 0);
  expect(getWarnings()).toEqual([expect.stringContaining('order:7')]);
  clearInterval(polling);
  await lock.release();
  await Promise.all([holder.close(), other.close(), advanceSeconds(5)]);
  warn.mockRestore();
});

it('check fails for a failed check, and for a warning only with --strict', async () => {
  expect(await run(['check'])).toMatchObject({ code: 0, stdout: expect.stringContaining('passed   locks\n') });
  Object.assign(backend, { warnings: ['The server evicts keys.'] });
  expect(await run(['check'])).toMatchObject({ code: 0, stdout: expect.stringMatching(/warning.+\n +The server evi/) });
  expect(await run(['check', '--strict'])).toMatchObject({ code: 1 });
  jest.spyOn(backend.records, 'write').mockRejectedValue(new Error('permission denied'));
  expect(await runJson(['check'])).toMatchObject({
    code: 1,
    json: { checks: expect.arrayContaining([{ name: 'records', result: 'failed', message: 'permission denied' }]) },
  });
});

// docs/versions.md promises that only a major version renames or removes one of these fields.
describe('the fields of --json', () => {
  const anyText = expect.any(String);
  const anyNumber = expect.any(Number);
  const anyTime = expect.stringMatching(/^2030-01-01T03:00:\d\d\.\d{3}Z$/);
  const gap = { kind: 'unreadable', sentence: anyText };
  const holder = {
    claim: expect.stringMatching(/^[\da-f]{8}$/),
    maxHolders: 1,
    fencingToken: expect.stringMatching(/^\d+$/),
    // A lock in memory has no lease.
    leaseLeftMs: null,
    since: '2030-01-01T03:00:00.000Z',
    process: { application: 'shop', host: anyText, pid: process.pid, operation: 'Orders.ship' },
    reservation: null,
  };
  const reservationHolder = {
    ...holder,
    leaseLeftMs: anyNumber,
    since: '2030-01-01T03:00:08.000Z',
    process: { ...holder.process, operation: null },
    reservation: { owner: 'ann', expiresAt: '2030-01-01T04:00:08.000Z' },
  };

  async function getJson(...argv: string[]): Promise<unknown> {
    return (await runJson(argv)).json;
  }

  beforeEach(async () => {
    await hang('order:7');
    await locks.reserve('seat:7', { owner: 'ann', ttlMs: 3_600_000 });
    const now = Date.now();
    const record: JobRecord = {
      format: 1,
      epoch: 'e',
      revision: 1,
      schedule: '0 * * * *',
      epochStartedAt: 0,
      cursor: now,
      nextTick: now + 3_600_000,
      running: [],
      recent: [{ id: 'a', tick: now, startedAt: now, outcome: 'failed', ranMs: 5 }],
      lastError: { id: 'a', text: 'Error: disk full' },
    };
    await backend.records.write('job/Reports.send', { value: JSON.stringify(record), ttlMs: 600_000 }, undefined);
    // A record in an unknown format causes a gap.
    await backend.records.write('job/future', { value: '{"format":99}', ttlMs: 600_000 }, undefined);
  });

  it('status', async () => {
    const finding = { id: anyText, kind: anyText, since: anyTime, sentence: anyText, remedy: anyText, operation: null };
    expect(await getJson('status')).toEqual({
      state: 'warning',
      headline: anyText,
      findings: [
        { ...finding, severity: 'warning', keys: [], job: 'Reports.send' },
        { ...finding, severity: 'notice', keys: ['order:7'], job: null },
      ],
      operations: [],
      gaps: [gap],
    });
  });

  it('list', async () => {
    const lock = {
      key: 'order:7',
      holder,
      heldMs: anyNumber,
      holderCount: 1,
      waiterCount: 1,
      refusalCount: 0,
      severity: null,
    };
    expect(await getJson('list', 'order:')).toEqual({ locks: [lock], lockCount: 1, gaps: [gap] });
  });

  it('inspect', async () => {
    const waiter = { ...holder, maxHolders: null, process: { ...holder.process, operation: 'Orders.cancel' } };
    expect(await getJson('inspect', 'order:7')).toEqual({
      key: 'order:7',
      holders: [holder],
      waiters: [waiter],
      waiterCount: 1,
    });
    expect(await getJson('inspect', 'seat:7')).toEqual({
      key: 'seat:7',
      holders: [reservationHolder],
      waiters: [],
      waiterCount: 0,
    });
  });

  it('release', async () => {
    expect(await getJson('release', 'order:7', '--yes')).toEqual({ released: true, holder });
    expect(await getJson('release', 'seat:7', '--yes')).toEqual({ released: true, holder: reservationHolder });
  });

  it('jobs', async () => {
    const plannedAt = '2030-01-01T03:00:08.000Z';
    const job = {
      key: 'Reports.send',
      schedule: '0 * * * *',
      nextRunAt: '2030-01-01T04:00:08.000Z',
      isOverdue: false,
      runs: [{ outcome: 'failed', plannedAt, ranMs: 5 }],
      lastError: { description: 'Error: disk full', plannedAt },
    };
    expect(await getJson('jobs')).toEqual({ jobs: [job], gaps: [gap] });
  });

  it('remove-job', async () => {
    expect(await getJson('remove-job', 'Reports.send')).toEqual({ removed: true });
  });

  it('check', async () => {
    const passed = { name: anyText, result: 'passed', message: null };
    expect(await getJson('check')).toEqual({ checks: [passed, passed, passed, passed] });
    jest.spyOn(backend, 'inspect').mockRejectedValue(new Error('refused'));
    expect(await getJson('check')).toEqual({ checks: [{ name: 'connection', result: 'failed', message: anyText }] });
  });

  it('a command that fails', async () => {
    const error = { code: anyText, message: anyText };
    expect(await getJson('release')).toEqual({ error });
    jest.spyOn(backend, 'inspect').mockRejectedValue(new Error('refused'));
    jest.spyOn(backend.records, 'list').mockImplementation(() => {
      throw new Error('refused');
    });
    expect(await getJson('status')).toHaveProperty('error', error);
  });
});

describe.each(['status', 'list', 'jobs', 'inspect a', 'release a', 'check'])('%s', (command) => {
  const argv = command.split(' ');
  const failWith = (error: Error): void => {
    const fail = (): never => {
      throw error;
    };
    jest.spyOn(backend, 'inspect').mockRejectedValue(error);
    jest.spyOn(backend, 'list').mockImplementation(fail);
    jest.spyOn(backend.records, 'list').mockImplementation(fail);
  };

  it('exits with 3 if the backend fails, and prints no password', async () => {
    failWith(new Error(`refused ${URL}, with hunter@2`));
    for (const { code, stdout, stderr } of [await run(argv), await run([...argv, '--json'])]) {
      expect([code, stdout + stderr]).toEqual([3, expect.stringContaining('refused redis://')]);
      expect(stdout + stderr).not.toContain('hunter');
    }
  });

  it('tells a backend that is not set up from one that does not answer', async () => {
    failWith(new LockConfigError('The table is missing.'));
    expect((await run(argv)).code).toBe(argv[0] === 'check' ? 1 : 2);
    jest.spyOn(backend, 'inspect').mockReturnValue(new Promise(() => undefined));
    expect(await runJson([...argv, '--timeout', '1'])).toMatchObject({
      code: 3,
      json: { error: { code: 'LOCK_BACKEND', message: expect.stringContaining('within 1 s') } },
    });
  });
});
