import { setTimeout } from 'node:timers/promises';
import { ConflictException, Controller, Param, ParseIntPipe, Post } from '@nestjs/common';
import { type ExecutionContext, UseInterceptors } from '@nestjs/common';
import { Locked, LockInterceptor, LockService } from 'nestjs-locked';

// An interceptor runs before the pipes, so its key function must parse the ID itself.
const getInvoiceKey = (context: ExecutionContext) =>
  `invoice:${Number(context.switchToHttp().getRequest().params.id)}`;

@Controller('invoices')
export class InvoicesController {
  constructor(private readonly locks: LockService) {}

  // Skip when busy: the call returns undefined instead of waiting, so the response is empty.
  @Post(':id/refresh')
  @Locked((id: number) => `invoice:${id}`, { onBusy: 'skip' })
  async refresh(@Param('id', ParseIntPipe) id: number): Promise<string | undefined> {
    return setTimeout(2000, `Refreshed ${id}`);
  }

  // Lock a block of code: run() waits for the lock, and releases it after the callback.
  @Post(':id/send')
  async send(@Param('id', ParseIntPipe) id: number) {
    return this.locks.run(`invoice:${id}`, () => setTimeout(2000, `Sent ${id}`));
  }

  // Try once, and release by hand: tryAcquire() returns null if the lock is busy.
  @Post(':id/print')
  async print(@Param('id', ParseIntPipe) id: number) {
    const lock = await this.locks.tryAcquire(`invoice:${id}`);
    if (lock === null) throw new ConflictException('The invoice is busy');
    try {
      return await setTimeout(2000, `Printed ${id}`);
    } finally {
      await lock.release();
    }
  }

  // Lock a request: the key can come from any part of it, such as its user.
  @Post(':id/cancel')
  @UseInterceptors(LockInterceptor(getInvoiceKey))
  async cancel(@Param('id', ParseIntPipe) id: number) {
    return setTimeout(2000, `Canceled ${id}`);
  }
}
