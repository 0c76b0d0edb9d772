/** One run, in which many buyers send a request to one of the two endpoints at the same moment. */
export interface LoadTest {
  /** URLs of the processes that sell. The buyers are distributed evenly. */
  readonly urls: readonly string[];
  readonly variant: 'unlocked' | 'locked';
  readonly seats: number;
  readonly buyers: number;
}

/** The result as the buyers see it. The application itself does not notice that it sold a seat twice. */
export interface Outcome extends LoadTest {
  readonly sold: number;
  /** Seats that more than one buyer has a ticket for. */
  readonly seatsSoldTwice: number;
  /** Tickets for which there is no seat. */
  readonly oversold: number;
  readonly refused: number;
  readonly requestsPerSecond: number;
  readonly waitP50Ms: number;
  readonly waitP99Ms: number;
}

export async function runLoadTest(
  loadTest: LoadTest,
  onResponse: (responses: number, sold: number) => void,
): Promise<Outcome> {
  const { urls, variant, seats, buyers } = loadTest;
  const events = urls.map((url) => `${url}/events/${variant}-concert`);
  await send('PUT', events[0]!, { seats });
  // All buyers first read the event, which opens their connections. The measured times do not include that.
  await Promise.all(Array.from({ length: buyers }, (_, index) => send('GET', events[index % events.length]!)));

  const waits: number[] = [];
  const tickets: number[] = [];
  const buy = async (index: number): Promise<void> => {
    const event = events[index % events.length]!;
    const buyer = `buyer ${index + 1}`;
    const sentAt = performance.now();
    const { status, body } = await send('POST', `${event}/tickets/${variant}`, { buyer });
    waits.push(performance.now() - sentAt);
    if (status === 201) tickets.push((body as { seat: number }).seat);
    onResponse(waits.length, tickets.length);
  };
  const startedAt = performance.now();
  await Promise.all(Array.from({ length: buyers }, (_, index) => buy(index)));
  const tookMs = performance.now() - startedAt;

  const taken = new Set(tickets);
  const isSoldTwice = (seat: number): boolean => tickets.indexOf(seat) !== tickets.lastIndexOf(seat);
  waits.sort((a, b) => a - b);
  return {
    ...loadTest,
    sold: tickets.length,
    seatsSoldTwice: [...taken].filter(isSoldTwice).length,
    oversold: tickets.length - taken.size,
    refused: buyers - tickets.length,
    requestsPerSecond: (buyers * 1000) / tookMs,
    waitP50Ms: waits[Math.ceil(buyers * 0.5) - 1]!,
    waitP99Ms: waits[Math.ceil(buyers * 0.99) - 1]!,
  };
}

/** 409: the event is sold out. 423: the wait for the lock timed out. */
const EXPECTED = [200, 201, 409, 423];

async function send(method: string, url: string, content?: object): Promise<{ status: number; body: unknown }> {
  const init = content && { body: JSON.stringify(content), headers: { 'content-type': 'application/json' } };
  const response = await fetch(url, { method, ...init });
  const text = await response.text();
  if (!EXPECTED.includes(response.status)) throw new Error(`${method} ${url} answered ${response.status}: ${text}`);
  return { status: response.status, body: text === '' ? undefined : JSON.parse(text) };
}
