import type { ZooKeeperClient } from './zookeeper-client.js';

/**
 * The maximum total length of the watched paths. After a reconnect, the driver lists all of them in one request, and
 * the server limits a request to one megabyte.
 */
const MAX_WATCHED_BYTES = 900_000;

interface Watch {
  /** The callbacks to run when the watch is triggered. */
  readonly watchers: Set<() => void>;
  /** Whether the node existed when the watch was set. */
  readonly exists: Promise<boolean>;
}

/**
 * Tracks the watches that one session has set to detect the deletion of nodes. All watchers of a node share one
 * ZooKeeper watch. A watch fires once and cannot be removed, so it counts toward `bytes` until it fires, even if it has
 * no watchers left.
 */
export class SessionWatches {
  /** The active watches, by the path of the watched node. */
  private readonly watches = new Map<string, Watch>();
  /** The total length of the watched paths, in bytes. */
  bytes = 0;

  constructor(private readonly client: ZooKeeperClient) {}

  /**
   * Watches a node. The watcher is called when the node is deleted or does not exist, when the session ends, or when
   * the connection is lost before the watch is set. The driver restores existing watches after a reconnect.
   *
   * @returns A promise of whether the node exists, or undefined if the session has no capacity for another watch. The
   * value of the promise reflects every deletion up to the last response that the session received, because the server
   * reports a deletion before it responds to any later request.
   */
  watch(path: string, watcher: () => void): Promise<boolean> | undefined {
    const existing = this.watches.get(path);
    if (existing !== undefined) {
      existing.watchers.add(watcher);
      return existing.exists;
    }
    if (this.bytes + path.length > MAX_WATCHED_BYTES) return undefined;
    const exists = this.client.getChildren(path, true).then((children) => children !== undefined);
    this.watches.set(path, { watchers: new Set([watcher]), exists });
    this.bytes += path.length;
    exists.then(
      (doesExist) => doesExist || this.trigger(path),
      () => this.trigger(path),
    );
    return exists;
  }

  unwatch(path: string, watcher: () => void): void {
    this.watches.get(path)?.watchers.delete(watcher);
  }

  /** Removes the watch of a node, and calls its watchers. The session calls this when the ZooKeeper watch fires. */
  trigger(path: string): void {
    const watch = this.watches.get(path);
    if (watch === undefined) return;
    this.watches.delete(path);
    this.bytes -= path.length;
    for (const watcher of watch.watchers) watcher();
  }

  /** Triggers all watches. The session calls this when it ends. */
  triggerAll(): void {
    for (const path of [...this.watches.keys()]) this.trigger(path);
  }
}
