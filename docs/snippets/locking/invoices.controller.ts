import { Readable } from 'node:stream';
import { Controller, Get, StreamableFile } from '@nestjs/common';
import { Locked } from 'nestjs-locked';
import { InvoicesRepository } from './invoices.repository.js';

@Controller('invoices')
export class InvoicesController {
  constructor(private readonly invoices: InvoicesRepository) {}

  @Get('export')
  @Locked('invoice-export')
  async export(): Promise<StreamableFile> {
    return new StreamableFile(Readable.from(this.createLines()));
  }

  private async *createLines(): AsyncGenerator<string> {
    for (const id of await this.invoices.findOpenIds()) {
      await this.invoices.markExported(id);
      yield `${id}\n`;
    }
  }
}
