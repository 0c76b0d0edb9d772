/** Stands for the code of an application that does the work of its jobs. */
export abstract class CatalogClient {
  abstract importFeed(signal: AbortSignal | undefined): Promise<void>;
  abstract update(): Promise<void>;
  abstract rebuild(): Promise<void>;
}
