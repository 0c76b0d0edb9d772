import { Injectable, Logger, type OnApplicationBootstrap } from '@nestjs/common';
import { ConfigService } from '@nestjs/config';
import { JobScheduler } from 'nestjs-locked';

@Injectable()
export class NewsletterService implements OnApplicationBootstrap {
  private readonly logger = new Logger(NewsletterService.name);

  constructor(
    private readonly jobScheduler: JobScheduler,
    private readonly config: ConfigService,
  ) {}

  async onApplicationBootstrap() {
    const cron = this.config.getOrThrow<string>('NEWSLETTER_CRON');
    await this.jobScheduler.set('newsletter', { cron, timeZone: 'UTC' }, () => this.send());
  }

  async send() {
    this.logger.log('Sending the newsletter');
  }
}
