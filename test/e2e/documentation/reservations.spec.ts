import { expect, it } from '@jest/globals';
import { LockModule, LockService } from 'nestjs-locked';
import { ExtensionsController } from '../../../docs/snippets/reservations/extensions.controller.js';
import { PickupsController } from '../../../docs/snippets/reservations/pickups.controller.js';
import { RentalsController } from '../../../docs/snippets/reservations/rentals.controller.js';
import { startApp, startHttpApp } from '../../support/applications/apps.js';
import { MessageCollector } from '../../support/applications/message-collector.js';

it('lets only the owner extend, use and release a reservation', async () => {
  const log = new MessageCollector();
  const controllers = [RentalsController, ExtensionsController, PickupsController];
  const request = await startHttpApp({ imports: [LockModule.forRoot()], controllers }, log);
  const send = (method: string, path: string, user: string): Promise<Response> =>
    request(`/cars/7/${path}`, { method, headers: { 'x-user': user } });

  const reservation: unknown = await (await send('POST', 'reservation', 'ann')).json();
  expect(reservation).toEqual({ expiresAt: expect.any(String) });
  expect(await (await send('POST', 'reservation', 'ann')).json()).toEqual(reservation);
  expect((await send('POST', 'reservation', 'ben')).status).toBe(409);
  expect((await request('/cars/07/reservation', { method: 'POST' })).status).toBe(409);
  expect((await request('/cars/+7/reservation', { method: 'POST' })).status).toBe(400);
  expect((await send('POST', 'extension', 'ben')).status).toBe(410);
  expect((await send('POST', 'pickup', 'ben')).status).toBe(423);
  const notOwned = request.app.get(PickupsController).pickUp(7, 'ben');
  await expect(notOwned).rejects.toMatchObject({ reason: 'not-reserved' });
  expect(await (await send('DELETE', 'reservation', 'ben')).json()).toEqual({ released: false });
  expect(await (await send('POST', 'extension', 'ann')).json()).toEqual({ expiresAt: expect.any(String) });
  expect(await (await send('DELETE', 'reservation', 'ann')).json()).toEqual({ released: true });

  await send('POST', 'reservation', 'ben');
  expect((await send('POST', 'pickup', 'ben')).status).toBe(201);
  expect(log.getMessages(PickupsController)).toEqual(['Renting car 7 to ben']);
  expect((await send('POST', 'reservation', 'ann')).status).toBe(201);
});

it('serializes the result of toJSON, but not a copy of the reservation', async () => {
  const app = await startApp({ imports: [LockModule.forRoot()] });
  const result = await app.get(LockService).reserve('car:7', { ttlMs: 60_000 });
  if (!result.reserved) throw new Error('the key is not free');
  const { reservation } = result;
  expect(JSON.stringify(reservation.toJSON())).toContain(`"fencingToken":"${reservation.fencingToken}"`);
  expect(() => JSON.stringify({ ...reservation })).toThrow('Do not know how to serialize a BigInt');
});
