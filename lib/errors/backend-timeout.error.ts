/** The backend did not respond in time, so it is not known whether the request took effect. */
export class BackendTimeoutError extends Error {
  constructor(backend: string, timeoutMs: number) {
    super(`no response from ${backend} within ${Math.round(timeoutMs)} ms`);
    this.name = 'BackendTimeoutError';
  }
}
