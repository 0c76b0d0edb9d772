/** Returns a mock whose properties and results are such mocks too, as the libraries for deep mocks create it. */
export function createDeepMock(): object {
  return new Proxy(() => undefined, {
    get: (_, name) => (name === 'then' ? undefined : createDeepMock()),
    apply: createDeepMock,
  });
}
