import { describe, expect, it } from '@jest/globals';
import { loadDriver } from '../../../../lib/backends/zookeeper/zookeeper.driver.js';

describe('a driver that cannot be loaded', () => {
  const failing = (error: Error) => loadDriver(() => Promise.reject(error));

  it.each([
    { message: "Cannot find package 'zookeeper' imported from /app/main.js", code: 'ERR_MODULE_NOT_FOUND' },
    { message: "Cannot find module 'zookeeper'", code: 'MODULE_NOT_FOUND' },
  ])('causes the advice to install it if it is missing: $message', async ({ message, code }) => {
    await expect(failing(Object.assign(new Error(message), { code }))).rejects.toThrow(/is not installed/);
  });

  it.each([
    { message: 'was compiled against a different Node.js version', code: 'ERR_DLOPEN_FAILED' },
    { message: 'No native build was found for platform=linux arch=x64', code: undefined },
  ])('causes the advice to build it: $message', async ({ message, code }) => {
    const error = Object.assign(new Error(message), { code });
    await expect(failing(error)).rejects.toThrow(/"postinstall": "nestjs-locked-build-zookeeper"/);
    await expect(failing(error)).rejects.toThrow(expect.objectContaining({ code: 'LOCK_CONFIG', cause: error }));
  });

  it('causes an error if another module is in its place', async () => {
    await expect(loadDriver(async () => ({}))).rejects.toThrow(/cannot be loaded/);
  });
});
