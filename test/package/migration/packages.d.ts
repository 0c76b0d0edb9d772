// So that the code of this folder compiles without these packages. The slow test installs them, and uses their own
// types.
declare module 'murlock';
declare module 'redis-semaphore';
declare module '@sesamecare-oss/redlock' {
  export class Redlock {
    using<T>(keys: string[], durationMs: number, body: () => Promise<T>): Promise<T>;
  }
}
