import { type AddressInfo, type Server } from 'node:net';
import { expect, it } from '@jest/globals';
import { Controller, Get, UseFilters } from '@nestjs/common';
import { ClientTCP, MessagePattern, Transport } from '@nestjs/microservices';
import { lastValueFrom, timeout } from 'rxjs';
import { Locked, LockErrorFilter, LockModule, LockService } from 'nestjs-locked';
import { startHttpApp } from '../../support/applications/apps.js';
import { describeEntryPoints } from '../../support/suites/entry-points/describe-entry-points.js';
import { captureOutcome } from '../../support/suites/entry-points/entries/application.js';
import { entriesWithoutServer } from '../../support/suites/entry-points/entries/without-server.js';

// The entry points that need Redis are in test/integration/redis/entry-points.spec.ts.
describeEntryPoints(entriesWithoutServer);

/** Nest calls `work` for HTTP requests and for messages. */
abstract class Handlers {
  @Get()
  @MessagePattern('work')
  @Locked('key', { waitMs: 0 })
  async work(): Promise<string> {
    return 'mine';
  }
}

@Controller()
class Plain extends Handlers {}

@Controller()
@UseFilters(LockErrorFilter)
class Filtered extends Handlers {}

const message = 'This resource is locked by another request. Try again later.';

it.each([
  { how: 'that inherits the global filters', controller: Plain, inheritAppConfig: true },
  { how: 'whose controller has the filter', controller: Filtered, inheritAppConfig: false },
])(
  'an HTTP application with a microservice $how reports a locked key in the format of each transport',
  async ({ controller, inheritAppConfig }) => {
    const get = await startHttpApp({ imports: [LockModule.forRoot()], controllers: [controller] });
    const options = { transport: Transport.TCP, options: { host: '127.0.0.1', port: 0 } } as const;
    const service = get.app.connectMicroservice(options, { inheritAppConfig });
    await get.app.startAllMicroservices();
    await get.app.get(LockService).acquire('key');
    const response = await get('/');
    expect([response.status, await response.json()]).toEqual([
      423,
      { statusCode: 423, message, code: 'LOCK_NOT_ACQUIRED' },
    ]);

    const { port } = service.unwrap<Server>().address() as AddressInfo;
    const client = new ClientTCP({ host: '127.0.0.1', port });
    const error = { status: 'error', code: 'LOCK_NOT_ACQUIRED', message, retryAfterSeconds: 1 };
    expect(await captureOutcome(() => lastValueFrom(client.send<unknown>('work', {}).pipe(timeout(20_000))))).toEqual({
      error,
    });
    client.close();
  },
);
