import { type ConnectAttempt, orderSeeds } from './redis-driver.interface.js';

/** The addresses of the nodes of a Cluster. */
export interface ClusterNodes {
  readonly primaries: readonly string[];
  readonly replicas: readonly string[];
}

/**
 * Finds the primaries of a Cluster. It asks the configured nodes first, because a remembered address may belong to
 * another Cluster by now. If they fail, it asks the nodes that it or the application's client has seen.
 */
export class ClusterDiscovery {
  private knownNodes: readonly string[] = [];

  /**
   * @param queryNodes Asks the node at `seed` for all nodes, or the configured nodes if `seed` is undefined.
   * @param getClientNodes Returns the addresses that the application's client knows.
   */
  constructor(
    private readonly queryNodes: (seed: string | undefined, signal: AbortSignal) => Promise<ClusterNodes>,
    private readonly getClientNodes: () => readonly string[],
  ) {}

  /** Rejects with the error of the configured nodes if no node knows a primary. */
  readonly findPrimaries = async (attempt: ConnectAttempt): Promise<readonly string[]> => {
    const remembered = [...new Set([...this.getClientNodes(), ...this.knownNodes])];
    let configuredError: unknown;
    for (const seed of orderSeeds([undefined], remembered, attempt)) {
      attempt.signal.throwIfAborted();
      try {
        const { primaries, replicas } = await this.queryNodes(seed, attempt.signal);
        // A node that was removed from its Cluster may still be running.
        if (primaries.length === 0) throw new Error('no node of the Cluster has a hash slot');
        this.knownNodes = [...replicas, ...primaries];
        return primaries;
      } catch (error) {
        if (seed === undefined) configuredError = error;
      }
    }
    throw configuredError;
  };
}
