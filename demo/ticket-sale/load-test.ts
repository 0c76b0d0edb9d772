import { Agent, type IncomingMessage, request } from 'node:http';
import { text } from 'node:stream/consumers';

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

/** A buyer has one connection of its own. `fetch` would decide by itself when to open more. */
interface Buyer {
  readonly name: string;
  readonly eventUrl: string;
  readonly agent: Agent;
}

/** A listener of macOS queues 128 connections that it has not accepted yet, and further ones fail. */
const MAX_NEW_CONNECTIONS = 50;

export async function runLoadTest(
  loadTest: LoadTest,
  onResponse: (responses: number, sold: number) => void,
): Promise<Outcome> {
  const { urls, variant, seats, buyers } = loadTest;
  const crowd = Array.from({ length: buyers }, (_, index): Buyer => ({
    name: `buyer ${index + 1}`,
    eventUrl: `${urls[index % urls.length]}/events/${variant}-concert`,
    agent: new Agent({ keepAlive: true, maxSockets: 1 }),
  }));
  await send(crowd[0]!, 'PUT', '', { seats });
  // All buyers first read the event, which opens their connections. The measured times do not include that.
  for (let first = 0; first < buyers; first += MAX_NEW_CONNECTIONS) {
    await Promise.all(crowd.slice(first, first + MAX_NEW_CONNECTIONS).map((buyer) => send(buyer, 'GET', '')));
  }

  const waits: number[] = [];
  const tickets: number[] = [];
  const buy = async (buyer: Buyer): Promise<void> => {
    const sentAt = performance.now();
    const { status, body } = await send(buyer, 'POST', `/tickets/${variant}`, { buyer: buyer.name });
    waits.push(performance.now() - sentAt);
    if (status === 201) tickets.push((body as { seat: number }).seat);
    onResponse(waits.length, tickets.length);
  };
  const startedAt = performance.now();
  await Promise.all(crowd.map(buy));
  const tookMs = performance.now() - startedAt;
  for (const { agent } of crowd) agent.destroy();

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

async function send(
  { eventUrl, agent }: Buyer,
  method: string,
  path: string,
  content?: object,
): Promise<{ status: number; body: unknown }> {
  const url = eventUrl + path;
  const options = { agent, method, headers: { 'content-type': 'application/json' } };
  const response = await new Promise<IncomingMessage>((resolve, reject) => {
    request(url, options, resolve).on('error', reject).end(JSON.stringify(content));
  });
  const { statusCode: status = 0 } = response;
  const body = await text(response);
  if (!EXPECTED.includes(status)) throw new Error(`${method} ${url} answered ${status}: ${body}`);
  return { status, body: body === '' ? undefined : JSON.parse(body) };
}
