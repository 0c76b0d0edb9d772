import { type DynamicModule, Inject, Injectable, Logger, Module } from '@nestjs/common';
import { Cron, CronExpression } from '@nestjs/schedule';
import { OnOneInstance } from 'nestjs-locked';

@Injectable()
export class SyncService {
  private readonly logger = new Logger(SyncService.name);

  constructor(@Inject('REGION') readonly region: string) {}

  @Cron(CronExpression.EVERY_MINUTE)
  @OnOneInstance({ key: (service: SyncService) => `sync:${service.region}` })
  async synchronize() {
    this.logger.log(`Synchronizing ${this.region}`);
  }
}

@Module({})
export class SyncModule {
  static register(region: string): DynamicModule {
    return {
      module: SyncModule,
      providers: [SyncService, { provide: 'REGION', useValue: region }],
    };
  }
}
