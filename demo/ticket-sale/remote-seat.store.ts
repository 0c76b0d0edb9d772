import { NotFoundException } from '@nestjs/common';
import { type Channel } from './channel.js';
import { type SeatStore } from './seat.store.js';

type Seats = Pick<SeatStore, 'putOnSale' | 'findFree' | 'assign'>;

interface Request {
  readonly number: number;
  readonly method: keyof Seats;
  readonly args: readonly unknown[];
}

interface Response {
  readonly number: number;
  readonly value?: unknown;
  readonly error?: string;
}

/** The seats for a process or thread that does not store them. Each call sends one message and waits for the answer. */
export class RemoteSeatStore implements Seats {
  private readonly pending = new Map<number, (response: Response) => void>();
  private requests = 0;

  constructor(private readonly channel: Channel) {
    channel.onMessage((message) => {
      const response = message as Response;
      this.pending.get(response.number)?.(response);
      this.pending.delete(response.number);
    });
  }

  putOnSale(event: string, seats: number): Promise<void> {
    return this.send('putOnSale', event, seats);
  }

  findFree(event: string): Promise<number[]> {
    return this.send('findFree', event);
  }

  assign(event: string, seat: number, buyer: string): Promise<void> {
    return this.send('assign', event, seat, buyer);
  }

  private send<T>(method: keyof Seats, ...args: unknown[]): Promise<T> {
    const number = (this.requests += 1);
    this.channel.send({ number, method, args } satisfies Request);
    return new Promise((resolve, reject) => {
      this.pending.set(number, ({ value, error }) => {
        if (error === undefined) resolve(value as T);
        else reject(new NotFoundException(error));
      });
    });
  }
}

/** Responds to the requests of the RemoteSeatStore at the other end of the channel. */
export function shareSeats(seats: Seats, channel: Channel): void {
  channel.onMessage((message) => {
    const { number, method, args } = message as Partial<Request>;
    if (number === undefined || method === undefined || args === undefined) return;
    const response = (answered: Omit<Response, 'number'>): void =>
      channel.send({ number, ...answered } satisfies Response);
    const call = seats[method] as (...all: readonly unknown[]) => Promise<unknown>;
    call.apply(seats, [...args]).then(
      (value) => response({ value }),
      (error: Error) => response({ error: error.message }),
    );
  });
}
