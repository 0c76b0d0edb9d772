import { type DynamicModule, Module } from '@nestjs/common';
import { type LockBackend } from 'nestjs-locked/backend';
import { LockLostError, LockModule, LockNotAcquiredError } from 'nestjs-locked';
import { LockDashboardModule } from 'nestjs-locked/dashboard';
import { MemoryBackend } from 'nestjs-locked/memory';
import { BoxOfficeController } from './box-office.controller.js';
import { BoxOfficeService } from './box-office.service.js';
import { type RemoteSeatStore } from './remote-seat.store.js';
import { SeatStore } from './seat.store.js';

export interface TicketSaleOptions {
  /** Backend of the locks. Default: memory of this process. */
  readonly backend?: LockBackend;
  /** Store of the seats. Default: memory of this process. */
  readonly seats?: SeatStore | RemoteSeatStore;
}

@Module({})
export class TicketSaleModule {
  static register({ backend = new MemoryBackend(), seats = new SeatStore() }: TicketSaleOptions = {}): DynamicModule {
    return {
      module: TicketSaleModule,
      imports: [
        LockModule.forRoot({
          backend,
          // A buyer that keeps a seat must not delay the shutdown for long after Ctrl+C.
          drainMs: 2_000,
          // The response says why, for example if the lock was released on the lock dashboard.
          errorResponseFactory: (error, usual) => ({ ...usual, details: { reason: getReason(error) } }),
        }),
        // Only this machine can reach the page, because the application listens on 127.0.0.1.
        LockDashboardModule.forRoot({ path: '/locks', insecure: true }),
      ],
      controllers: [BoxOfficeController],
      providers: [BoxOfficeService, { provide: SeatStore, useValue: seats }],
    };
  }
}

function getReason(error: unknown): string | undefined {
  return error instanceof LockLostError || error instanceof LockNotAcquiredError ? error.reason : undefined;
}
