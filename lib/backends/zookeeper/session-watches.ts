import type { RequestWindow } from './request-window.js';

/**
 * The maximum total length of the watched paths. After a reconnect, the driver lists all of them in one request, and
 * the server limits a request to one megabyte.
 */
const MAX_WATCHED_BYTES = 900_000;

interface Watch {
  /** The callbacks to run when the watch is triggered. */
  readonly watchers: Set<() => void>;
  /** Whether the server has set the watch. Until then, the request waits for room or is in flight. */
  isSet: boolean;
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

  /** @param setWatch Sends the request that sets a watch, and resolves to whether the node exists. */
  constructor(
    private readonly window: RequestWindow,
    private readonly setWatch: (path: string) => Promise<boolean>,
  ) {}

  /**
   * Watches a node. The watcher is called when the node is deleted or does not exist, when the session ends, or when
   * the connection is lost before the watch is set. The driver restores existing watches after a reconnect.
   *
   * @returns False if the session has no capacity for another watch.
   */
  watch(path: string, watcher: () => void): boolean {
    const existing = this.watches.get(path);
    if (existing !== undefined) {
      existing.watchers.add(watcher);
      return true;
    }
    if (this.bytes + path.length > MAX_WATCHED_BYTES) return false;
    const watch: Watch = { watchers: new Set([watcher]), isSet: false };
    this.watches.set(path, watch);
    this.bytes += path.length;
    void this.window.schedule('normal', async () => {
      // All watchers may have left while the request waited for room.
      watch.isSet = watch.watchers.size > 0 && (await this.setWatch(path).catch(() => false));
      if (!watch.isSet) this.trigger(path);
    });
    return true;
  }

  /**
   * Returns whether a node has a watch that the server has set and that has not fired. If so, the node existed at the
   * last response that the session received, because the server reports a deletion before it responds to any later
   * request.
   */
  isSet(path: string): boolean {
    return this.watches.get(path)?.isSet === true;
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
