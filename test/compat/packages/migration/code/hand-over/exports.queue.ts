/** A job queue in memory. Like a real queue, it stores each job as JSON. */
export class ExportsQueue<Job> {
  private readonly jobs: string[] = [];

  get length(): number {
    return this.jobs.length;
  }

  async add(job: Job): Promise<void> {
    this.jobs.push(JSON.stringify(job));
  }

  getFirstJob(): Job {
    return JSON.parse(this.jobs[0] ?? '');
  }
}
