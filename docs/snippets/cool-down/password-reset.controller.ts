import { Controller, Logger, Param, ParseIntPipe, Post } from '@nestjs/common';
import { LockService } from 'nestjs-locked';

@Controller('users/:id/password-reset')
export class PasswordResetController {
  private readonly logger = new Logger(PasswordResetController.name);

  constructor(private readonly lockService: LockService) {}

  @Post()
  async sendEmail(@Param('id', ParseIntPipe) id: number) {
    const result = await this.lockService.reserve(`reset-email:${id}`, { ttlMs: 5 * 60_000 });
    if (result.reserved) this.logger.log(`Sending an email to user ${id}`);
  }
}
