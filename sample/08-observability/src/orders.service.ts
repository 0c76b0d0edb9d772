import { setTimeout as sleep } from 'node:timers/promises';
import { Injectable } from '@nestjs/common';
import { trace } from '@opentelemetry/api';
import { Locked } from 'nestjs-locked';

@Injectable()
export class OrdersService {
  /** If it takes longer than `waitMs`, concurrent requests for the same order get 423. */
  @Locked((id: number) => `order:${id}`, { waitMs: 100 })
  async ship(id: number, ms: number): Promise<{ shipped: number }> {
    // A child of the span `lock.hold OrdersService.ship`.
    await trace.getTracer('orders').startActiveSpan('pack', async (span) => {
      await sleep(ms);
      span.end();
    });
    return { shipped: id };
  }
}
