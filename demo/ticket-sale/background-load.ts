import { setTimeout as sleep } from 'node:timers/promises';

const EVENTS = ['ballet', 'musical', 'opera'];
const SEATS = 12;

/**
 * Starts a few buyers per second. Each keeps a seat for a while, and most want one of the front seats, so that queues
 * form.
 */
export function startBackgroundLoad(urls: readonly string[]): { stop(): Promise<void> } {
  const stopped = new AbortController();
  const open = new Set<Promise<void>>();

  const reserveSeat = async (number: number): Promise<void> => {
    const event = EVENTS[number % EVENTS.length]!;
    const seat = Math.floor(Math.random() ** 2 * SEATS);
    const forMs = Math.round(500 + Math.random() ** 2 * 5_000);
    const answered = fetch(`${urls[number % urls.length]}/events/${event}/seats/${seat}`, {
      method: 'POST',
      headers: { 'content-type': 'application/json' },
      body: JSON.stringify({ buyer: `buyer ${number}`, forMs }),
      signal: stopped.signal,
    });
    await answered.then((response) => response.text()).catch(() => undefined);
  };
  const generateLoad = async (): Promise<void> => {
    for (let number = 1; !stopped.signal.aborted; number += 1) {
      const kept: Promise<void> = reserveSeat(number).finally(() => open.delete(kept));
      open.add(kept);
      await sleep(100 + Math.random() * 300, undefined, { signal: stopped.signal }).catch(() => undefined);
    }
  };

  const running = generateLoad();
  return {
    async stop() {
      stopped.abort();
      await running;
      await Promise.all(open);
    },
  };
}
