import { setTimeout } from 'node:timers/promises';
import { Controller, Param, ParseIntPipe, Post } from '@nestjs/common';
import { type ExecutionContext, UseInterceptors } from '@nestjs/common';
import { LockInterceptor, LockService } from 'nestjs-locked';

// An interceptor runs before the pipes, so its key function must parse the ID itself.
const getInvoiceKey = (context: ExecutionContext) =>
  `invoice:${Number(context.switchToHttp().getRequest().params.id)}`;

@Controller('invoices')
export class InvoicesController {
  constructor(private readonly locks: LockService) {}

  // Lock a block of code: run() waits for the lock, and releases it after the callback.
  @Post(':id/send')
  async send(@Param('id', ParseIntPipe) id: number) {
    return this.locks.run(`invoice:${id}`, () => setTimeout(2000, `Sent ${id}`));
  }

  // Lock a request: the key can come from any part of it, such as its user.
  @Post(':id/cancel')
  @UseInterceptors(LockInterceptor(getInvoiceKey))
  async cancel(@Param('id', ParseIntPipe) id: number) {
    return setTimeout(2000, `Canceled ${id}`);
  }
}
