/** The settings of the supervisor and of the replicas, which get them as JSON in their first argument. */
export interface Settings {
  readonly backend: 'Redis' | 'ZooKeeper' | 'PostgreSQL';
  readonly processes: 'child processes' | 'node:cluster';
  readonly backendUrl: string;
  /** The port of the Redis server of BullMQ. */
  readonly queuePort: number;
  /** The folder of the journal. */
  readonly folder: string;
}

/** A request or a job. A long one ends only some seconds after the `drainMs` of its replica. */
export interface Task {
  readonly style: 'decorator' | 'interceptor' | 'acquire';
  readonly key: string;
  readonly duration: 'short' | 'long';
}
