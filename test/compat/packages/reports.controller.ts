import { setTimeout } from 'node:timers/promises';
import { Controller, type ExecutionContext, Post, UseInterceptors } from '@nestjs/common';
import { LockInterceptor, LockService } from 'nestjs-locked';

const getKey = (context: ExecutionContext) => `report:${context.switchToHttp().getRequest().ip}`;

@Controller('reports')
export class ReportsController {
  constructor(private readonly lockService: LockService) {}

  @Post('daily')
  @UseInterceptors(LockInterceptor(getKey))
  async createDailyReport() {
    await setTimeout(2000);
  }

  @Post('yearly')
  async createYearlyReport() {
    await this.lockService.run('report:yearly', async () => {
      await setTimeout(2000);
    });
  }
}
