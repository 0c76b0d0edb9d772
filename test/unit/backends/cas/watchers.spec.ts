import { once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { afterEach, beforeEach, describe, expect, it, jest } from '@jest/globals';
import { Watchers } from '../../../../lib/backends/cas/utils/watchers.js';
import { useFakeTimeouts } from '../../../support/time/fake-timeouts.js';
import { until } from '../../../support/time/until.js';

/** This is longer than the delay before the first reconnect. */
const RECONNECT_MS = 150;

describe('the connection for notifications', () => {
  let connections: AbortController[];
  let watchers: Watchers;

  beforeEach(() => {
    useFakeTimeouts();
    connections = [];
    watchers = new Watchers(async (connection, onConnected) => {
      connections.push(connection);
      onConnected();
      await once(connection.signal, 'abort');
    });
  });

  afterEach(async () => {
    await watchers.close();
    jest.useRealTimers();
  });

  const listOpenStates = (): boolean[] => connections.map(({ signal }) => !signal.aborted);

  it('is kept for a watcher that follows soon, closed after the last one, and opened again for the next', async () => {
    watchers.add('first', () => undefined)();
    jest.advanceTimersByTime(1_000);
    const remove = watchers.add('second', () => undefined);
    jest.advanceTimersByTime(60_000);
    expect(listOpenStates()).toEqual([true]);
    remove();
    jest.advanceTimersByTime(5_000);
    await sleep(RECONNECT_MS);
    expect(listOpenStates()).toEqual([false]);
    watchers.add('third', () => undefined);
    await until('it is opened again', () => connections.length === 2);
  });

  it('is opened again for a watcher that is added while it is closing', async () => {
    watchers.add('first', () => undefined)();
    jest.advanceTimersByTime(5_000);
    watchers.add('second', () => undefined);
    await until('it is opened again', () => connections.length === 2);
    expect(listOpenStates()).toEqual([false, true]);
  });

  it('is not replaced if it is lost while there is no watcher', async () => {
    watchers.add('first', () => undefined)();
    connections[0]!.abort();
    await sleep(RECONNECT_MS);
    expect(listOpenStates()).toEqual([false]);
  });
});

describe('with pollsEarly, while the connection for notifications is being opened', () => {
  let attempts: { readonly connection: AbortController; readonly onConnected: () => void }[];
  let watchers: Watchers;
  /** When the watcher was called, in milliseconds after it was added. */
  let polls: number[];

  beforeEach(() => {
    useFakeTimeouts();
    attempts = [];
    polls = [];
    watchers = new Watchers(
      async (connection, onConnected) => {
        attempts.push({ connection, onConnected });
        await once(connection.signal, 'abort');
      },
      { pollsEarly: true },
    );
    const addedAt = jest.now();
    watchers.add('key', () => polls.push(jest.now() - addedAt));
  });

  afterEach(async () => {
    await watchers.close();
    jest.useRealTimers();
  });

  const countPollsWithin = (ms: number): number => {
    polls = [];
    jest.advanceTimersByTime(ms);
    return polls.length;
  };

  it('a watcher polls every 10 ms at first, and soon only ten times a second', () => {
    jest.advanceTimersByTime(500);
    expect(polls.slice(0, 5)).toEqual([10, 20, 30, 40, 50]);
    expect(polls.length).toBeLessThanOrEqual(15);
    expect(countPollsWithin(1_000)).toBe(10);
  });

  it('the polls end when the connection is open', () => {
    jest.advanceTimersByTime(25);
    attempts[0]!.onConnected();
    expect(countPollsWithin(1_000)).toBe(0);
  });

  it('a watcher does not poll faster if the previous connection was lost', async () => {
    attempts[0]!.onConnected();
    attempts[0]!.connection.abort();
    await until('it is opened again', () => attempts.length === 2);
    expect(countPollsWithin(500)).toBe(5);
  });
});
