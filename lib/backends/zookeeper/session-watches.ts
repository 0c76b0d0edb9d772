import type { ZooKeeperClient } from './zookeeper-client.js';

/** After a lost connection, the driver names all watched paths in one request, which may have a megabyte. */
const MAX_BYTES = 900_000;

interface Watch {
  /** Called when the watch ends. */
  readonly watchers: Set<() => void>;
  /** Whether the node existed when the watch was set. */
  readonly exists: Promise<boolean>;
}

/**
 * The watches of one session on nodes that may be deleted. A node has one watch, whatever the number of watchers. A
 * watch fires once and cannot be removed, so it counts until then, even without watchers.
 */
export class SessionWatches {
  /** By the paths of the nodes. */
  private readonly watches = new Map<string, Watch>();
  /** How many bytes the watched paths have. */
  bytes = 0;

  constructor(private readonly client: ZooKeeperClient) {}

  /**
   * Watches a node. `watcher` is called when the node was deleted, when the session has ended, or when the connection was
   * lost before the watch was set. The driver sets all other watches again on a new connection.
   *
   * Resolves to whether the node exists, as of the last answer in the session, because the server reports a deletion
   * before it answers any later request. undefined: there is no room for another watch.
   */
  watch(path: string, watcher: () => void): Promise<boolean> | undefined {
    const known = this.watches.get(path);
    if (known !== undefined) {
      known.watchers.add(watcher);
      return known.exists;
    }
    if (this.bytes + path.length > MAX_BYTES) return undefined;
    const exists = this.client.children(path, true).then((children) => children !== undefined);
    this.watches.set(path, { watchers: new Set([watcher]), exists });
    this.bytes += path.length;
    exists.then(
      (does) => does || this.end(path),
      () => this.end(path),
    );
    return exists;
  }

  unwatch(path: string, watcher: () => void): void {
    this.watches.get(path)?.watchers.delete(watcher);
  }

  /** Must be called when the watch of a node has fired. */
  end(path: string): void {
    const watch = this.watches.get(path);
    if (watch === undefined) return;
    this.watches.delete(path);
    this.bytes -= path.length;
    for (const watcher of watch.watchers) watcher();
  }

  /** Must be called when the session has ended. */
  endAll(): void {
    for (const path of [...this.watches.keys()]) this.end(path);
  }
}
