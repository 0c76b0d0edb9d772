/** A promise with the functions that settle it, like that of `Promise.withResolvers()`, which Node.js 20 lacks. */
export class Deferred<T = void> {
  resolve: (value: T | PromiseLike<T>) => void = () => undefined;
  reject: (error: unknown) => void = () => undefined;
  readonly promise = new Promise<T>((resolve, reject) => {
    this.resolve = resolve;
    this.reject = reject;
  });
}
