import {
  Controller,
  HttpCode,
  Logger,
  Param,
  ParseIntPipe,
  Post,
  ServiceUnavailableException,
} from '@nestjs/common';
import { LockService } from 'nestjs-locked';
import { ImporterService } from './importer.service.js';

@Controller('accounts/:account/import')
export class ImportsController {
  private readonly logger = new Logger(ImportsController.name);

  constructor(
    private readonly locks: LockService,
    private readonly importer: ImporterService,
  ) {}

  @Post()
  @HttpCode(202)
  start(@Param('account', ParseIntPipe) account: number) {
    if (this.locks.isClosing) throw new ServiceUnavailableException();

    const options = { waitMs: 0, operation: 'ImportsController.start' };
    let started = false;
    return new Promise<void>((resolve, reject) => {
      this.locks
        .run(`import:${account}`, options, (lock) => {
          started = true;
          resolve(); // Nest sends the response, and the import continues.
          return this.importer.importContacts(account, lock.signal);
        })
        .catch((error: unknown) => {
          if (started) this.logger.error(error);
          else reject(error);
        });
    });
  }
}
