import { Cron } from '@nestjs/schedule';
import { OnOneInstance } from 'nestjs-locked';

// #region instance-key
export class Sync {
  constructor(readonly target: string) {}

  @Cron('0 * * * *')
  @OnOneInstance<Sync>({ key: (self) => `sync:${self.target}` })
  async copy(): Promise<void> {
    // runs once an hour for each target
  }
}

export const providers = ['eu', 'us'].map((target) => ({
  provide: `sync:${target}`,
  useFactory: () => new Sync(target),
}));
// #endregion
