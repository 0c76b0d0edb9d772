// `npm run typecheck` compiles this file, which is never run.
import { type JobScheduler, LeaderElection, OnOneInstance, WithoutOverlapping } from 'nestjs-locked';

@LeaderElection((self: Sync) => `sync:${self.target}`)
export class Sync {
  constructor(private readonly target: string) {}

  onLeadershipAcquired(): void {}

  @OnOneInstance({ key: (self: Sync) => `push:${self.target}` })
  @WithoutOverlapping<Sync>({ key: (self) => `push:${self.target}` })
  async push(): Promise<void> {}

  // @ts-expect-error A key is a string.
  @OnOneInstance({ key: (self: Sync) => self.target.length })
  async pull(): Promise<void> {}
}

export async function setJobs(scheduler: JobScheduler): Promise<void> {
  await scheduler.set('report', { cron: '0 3 * * *', timeZone: undefined, catchUpMs: undefined }, () => undefined);
  // @ts-expect-error The name is the key.
  await scheduler.set('report', { cron: new Date(), key: 'other' }, () => undefined);
}
