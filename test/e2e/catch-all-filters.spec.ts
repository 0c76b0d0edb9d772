import { describe, expect, it } from '@jest/globals';
import {
  type ArgumentsHost,
  Catch,
  Controller,
  type ExceptionFilter,
  Get,
  HttpException,
  Inject,
  Injectable,
  Module,
  type ModuleMetadata,
  Scope,
  type Type,
  UseFilters,
} from '@nestjs/common';
import { APP_FILTER, BaseExceptionFilter, ExternalContextCreator, HttpAdapterHost } from '@nestjs/core';
import {
  LockBackendError,
  LockConfigError,
  Locked,
  LockErrorFilter,
  LockLostError,
  LockModule,
  type LockModuleOptions,
  LockNotAcquiredError,
} from 'nestjs-locked';
import { throwError } from 'rxjs';
import { captureError, LogCollector } from '../support/applications/apps.js';
import { PLATFORMS, startApp } from './dashboard/applications.js';

@Controller()
class Shop {
  @Get('busy')
  busy(): never {
    throw new LockNotAcquiredError('key', { waitedMs: 5, ahead: 1 });
  }

  @Get('down')
  down(): never {
    throw new LockBackendError('key', 'no connection');
  }

  @Get('lost')
  lost(): never {
    throw new LockLostError('key', 'closed');
  }

  @Get('keyless')
  @Locked(() => '')
  async keyless(): Promise<void> {}
}

@Controller('bound')
@UseFilters(LockErrorFilter)
class BoundShop extends Shop {}

/** Responds with the status 418 and the name of the error. In other contexts, it returns that name. */
@Catch()
class CatchAll implements ExceptionFilter {
  constructor(@Inject(HttpAdapterHost) private readonly adapterHost: HttpAdapterHost) {}

  catch({ name }: Error, host: ArgumentsHost): unknown {
    if (host.getType() !== 'http') return name;
    return this.adapterHost.httpAdapter.reply(host.getArgByIndex(1), { code: name }, 418);
  }
}

@Catch(Error)
class CatchErrors extends CatchAll {}

@Catch(HttpException)
class CatchHttpExceptions extends CatchAll {}

@Injectable({ scope: Scope.REQUEST })
class RequestScoped extends CatchAll {}

const provide = (useClass: Type) => ({ provide: APP_FILTER, useClass });

@Module({ providers: [provide(CatchAll)] })
class FeatureModule {}

interface Setup extends Pick<ModuleMetadata, 'imports' | 'providers'> {
  readonly options?: LockModuleOptions;
  /** The filters for `useGlobalFilters`. */
  readonly filters?: readonly (typeof CatchAll)[];
}

describe.each(Object.keys(PLATFORMS) as (keyof typeof PLATFORMS)[])(
  'the filters of an application on %s',
  (platform) => {
    async function start({ options, imports = [LockModule.forRoot(options)], providers = [], filters = [] }: Setup) {
      const log = new LogCollector();
      const { app, url } = await startApp(
        { imports, providers, controllers: [Shop, BoundShop] },
        {
          platform,
          prepare: (created) =>
            created.useGlobalFilters(...filters.map((type) => new type(created.get(HttpAdapterHost)))).useLogger(log),
        },
      );
      const get = async (path: string): Promise<string> => {
        const response = await fetch(`${url}${path}`);
        const { code } = (await response.json()) as { code?: string };
        return `${response.status} ${code}`;
      };
      return { app, log, get };
    }

    it.each<[string, Setup]>([
      ['in the root module', { providers: [provide(CatchAll)] }],
      ['with @Catch(Error)', { providers: [provide(CatchErrors)] }],
      ['next to a filter for other errors', { providers: [provide(CatchAll), provide(CatchHttpExceptions)] }],
      ['in a module before LockModule', { imports: [FeatureModule, LockModule.forRoot()] }],
    ])('a catch-all filter %s receives only the errors with the status 500', async (_where, setup) => {
      const { get, log } = await start(setup);
      for (const prefix of ['', '/bound']) {
        expect(await get(`${prefix}/lost`)).toBe('418 LockLostError');
        expect(await get(`${prefix}/keyless`)).toBe('418 LockConfigError');
        expect(await get(`${prefix}/busy`)).toBe('423 LOCK_NOT_ACQUIRED');
        expect(await get(`${prefix}/down`)).toBe('503 LOCK_BACKEND');
      }
      expect(log.errors).toEqual([]);
    });

    it.each<[string, Setup]>([
      ['that is request-scoped', { providers: [provide(RequestScoped)] }],
      ['in a module after LockModule', { imports: [LockModule.forRoot(), FeatureModule] }],
      ['from useGlobalFilters', { filters: [CatchAll] }],
    ])('a filter %s receives all errors, but only the status 500 behind @UseFilters', async (_where, setup) => {
      const { get } = await start(setup);
      expect([await get('/lost'), await get('/busy')]).toEqual(['418 LockLostError', '418 LockNotAcquiredError']);
      expect([await get('/bound/lost'), await get('/bound/busy')]).toEqual([
        '418 LockLostError',
        '423 LOCK_NOT_ACQUIRED',
      ]);
    });

    it('a filter for other errors receives no lock error', async () => {
      const { get } = await start({ providers: [provide(CatchHttpExceptions)] });
      expect(await get('/lost')).toBe('500 LOCK_LOST');
    });

    it('the status from errorResponseFactory decides', async () => {
      const options: LockModuleOptions = {
        errorResponseFactory: (error, usual) => ({ ...usual, status: error instanceof LockLostError ? 409 : 500 }),
      };
      const { get } = await start({ options, providers: [provide(CatchAll)] });
      expect([await get('/lost'), await get('/busy')]).toEqual(['409 LOCK_LOST', '418 LockNotAcquiredError']);
    });

    it.each([
      { type: BaseExceptionFilter, response: '500 undefined' },
      { type: LockErrorFilter, response: '500 LOCK_CONFIG' },
    ])('the error is logged once if the catch-all filter extends $type.name', async ({ type, response }) => {
      const base: Type<ExceptionFilter> = type;
      @Catch()
      class Derived extends base {}
      const { get, log } = await start({ providers: [provide(Derived)] });
      expect(await get('/keyless')).toBe(response);
      expect(log.errors).toEqual([expect.any(LockConfigError)]);
    });

    const bug = new TypeError('mine');

    it.each<[string, (error: Error) => unknown, Error[]]>([
      ['throws', () => raise(bug), [bug]],
      ['rejects', () => Promise.reject(bug), [bug]],
      ['throws the lock error again', raise, []],
      ['returns the error, as for GraphQL', (error) => error, []],
      ['returns an Observable, as for RPC', async (error) => throwError(() => error), []],
    ])('the default response is sent if the catch-all filter %s', async (_how, handle, logged) => {
      @Catch()
      class Broken implements ExceptionFilter {
        catch(error: Error): unknown {
          return handle(error);
        }
      }
      const { get, log } = await start({ providers: [provide(Broken)] });
      expect(await get('/lost')).toBe('500 LOCK_LOST');
      expect(log.errors).toEqual([...logged, expect.any(LockLostError)]);
    });

    it('other transports keep the order of Nest', async () => {
      const resolve = async (setup: Setup): Promise<unknown> => {
        const { app } = await start(setup);
        const [shop, context, none] = [app.get(Shop), app.get(ExternalContextCreator), undefined];
        return context.create(shop, shop.lost, 'lost', none, none, none, none, none, 'graphql')();
      };
      expect(await resolve({ filters: [CatchAll] })).toBe('LockLostError');
      const error = await captureError(resolve({ providers: [provide(CatchAll)] }));
      expect(error).toMatchObject({ extensions: { code: 'LOCK_LOST' } });
    });
  },
);

function raise(error: Error): never {
  throw error;
}
