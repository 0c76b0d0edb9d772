import { expect, it } from '@jest/globals';
import { Controller, Get, Injectable, UseInterceptors } from '@nestjs/common';
import { Locked, LockInterceptor, LockModule, LockService } from 'nestjs-locked';
import { emptyQueue, getQueueCounts, startAppWith, startHttpApp } from '../support/applications/apps.js';

/** RxJS takes an object with `schedule` for a scheduler. */
class Campaign {
  status = 'draft';

  schedule(): void {
    this.status = 'scheduled';
  }

  subscribe(): void {}
}

/** Creates each method when it is first read, as the automatic mocks of several packages do. */
const get = (target: Record<PropertyKey, unknown>, name: PropertyKey): unknown =>
  name === 'then' ? undefined : (target[name] ??= () => undefined);

it.each<[string, () => object]>([
  ['an automatic mock', () => new Proxy({}, { get })],
  ['a mock that claims to have each property', () => new Proxy({}, { get, has: () => true })],
  ['an entity', () => new Campaign()],
])('@Locked returns %s unchanged', async (_name, create) => {
  const result = create();

  @Injectable()
  class Campaigns {
    @Locked('campaign')
    async find(): Promise<object> {
      return result;
    }
  }
  const [campaigns, locks] = await startAppWith(Campaigns);
  expect((await campaigns.find()) === result).toBe(true);
  expect(Reflect.ownKeys(result)).toEqual(Reflect.ownKeys(create()));
  expect(await getQueueCounts(locks, 'campaign')).toEqual(emptyQueue);
});

it.each([{}, { onBusy: () => new Campaign() }])('LockInterceptor sends an entity unchanged: %p', async (options) => {
  @Controller()
  class Campaigns {
    @Get()
    @UseInterceptors(LockInterceptor('campaign', options))
    find(): Campaign {
      return new Campaign();
    }
  }
  const send = await startHttpApp({ imports: [LockModule.forRoot()], controllers: [Campaigns] });
  if ('onBusy' in options) await send.app.get(LockService).acquire('campaign');
  expect(await (await send('/')).json()).toEqual({ status: 'draft' });
});
