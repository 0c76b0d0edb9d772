import { type Activity, BUCKET_COUNT, BUCKET_MS, type FigureName } from './process-report.js';

type Bucket = Record<FigureName, number>;

/** Keeps the figures of a process for the last five minutes, in buckets of ten seconds. */
export class ActivityHistory {
  private newest: Bucket = { held: 0, waiting: 0, refused: 0, failed: 0, lost: 0 };
  private buckets = [this.newest];

  /** @param newestStartedAt The monotonic time at which the first bucket starts. */
  constructor(private newestStartedAt: number) {}

  /** Starts the buckets that are due. They keep the last sample until there is a new one. */
  advanceTo(now: number): void {
    const dueCount = Math.floor((now - this.newestStartedAt) / BUCKET_MS);
    if (dueCount === 0) return;
    this.newestStartedAt += dueCount * BUCKET_MS;
    for (let index = 0; index < Math.min(dueCount, BUCKET_COUNT); index += 1) {
      this.newest = { ...this.newest, refused: 0, failed: 0, lost: 0 };
      this.buckets.push(this.newest);
    }
    this.buckets = this.buckets.slice(-BUCKET_COUNT);
  }

  count(name: 'refused' | 'failed' | 'lost', count: number): void {
    this.newest[name] += count;
  }

  sample(figures: Pick<Bucket, 'held' | 'waiting'>): void {
    Object.assign(this.newest, figures);
  }

  toActivity(now: number): Activity {
    const getPoints = (name: FigureName): number[] => this.buckets.map((bucket) => bucket[name]);
    return {
      held: getPoints('held'),
      waiting: getPoints('waiting'),
      refused: getPoints('refused'),
      failed: getPoints('failed'),
      lost: getPoints('lost'),
      newestAgoMs: Math.round(now - this.newestStartedAt),
    };
  }
}
