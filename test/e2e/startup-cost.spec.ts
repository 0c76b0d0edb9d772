import { Injectable, type Type } from '@nestjs/common';
import { describe, expect, it, jest } from '@jest/globals';
import { Locked, LockModule } from 'nestjs-locked';
import { startApp } from '../support/applications/apps.js';

describe('the startup of an application with locks', () => {
  @Injectable()
  class Orders {
    @Locked('orders')
    async ship(): Promise<void> {}
  }

  /** Starts an application, and returns how often the metadata of a method without decorators was read. */
  async function countReads(imports: Parameters<typeof startApp>[0]['imports'] = [], locked: Type[] = []) {
    @Injectable()
    class Prices {
      calculate(): void {}
    }
    const readers = ['getMetadata', 'getOwnMetadata', 'hasMetadata', 'hasOwnMetadata', 'getOwnMetadataKeys'] as const;
    const spies = readers.map((name) => jest.spyOn(Reflect, name));
    try {
      await startApp({ imports, providers: [Prices, ...locked] });
      const calls = spies.flatMap(({ mock }): unknown[][] => mock.calls);
      return calls.filter((args) => args.includes(Prices.prototype.calculate)).length;
    } finally {
      for (const spy of spies) spy.mockRestore();
    }
  }

  it('reads the metadata of a plain method only twice: to find handlers, and to find locks', async () => {
    const readsOfNest = await countReads();
    expect((await countReads([LockModule.forRoot()], [Orders])) - readsOfNest).toBe(2);
  });
});
