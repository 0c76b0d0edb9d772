/** The part of an application that hands a lock from a request to a job. */
export interface Exports<Job> {
  /** Adds a job, unless an export of this account is in progress. */
  start(account: string): Promise<void>;
  process(job: Job): Promise<void>;
}

export interface Queue<Job> {
  add(job: Job): Promise<void>;
}

export type Write = (account: string) => Promise<void>;
