import type { OutgoingHttpHeaders, ServerResponse } from 'node:http';
import { Get, Inject, Logger, type OnModuleInit, Param, Post, Req, Res, SetMetadata } from '@nestjs/common';
import { ModuleRef } from '@nestjs/core';
import { LockConfigError } from '../errors/lock-config.error.js';
import { isLockError } from '../errors/lock.error.js';
import { PAGE_SOURCE } from './assets.js';
import { Polling } from './lock-dashboard.service.js';
import type { Survey } from './lock-scanner.js';
import type { FrameworkRequest } from './guards/access.guard.js';
import { refusalOf } from './guards/same-origin.guard.js';

/** A response of Express or Fastify. */
type FrameworkResponse = ServerResponse & { readonly raw?: ServerResponse; hijack?(): void };

const HEADERS: OutgoingHttpHeaders = {
  // Blocks inline code and files of other origins. No other site can show the page in a frame, which prevents
  // clickjacking.
  'content-security-policy':
    "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; " +
    "base-uri 'none'; form-action 'none'; frame-ancestors 'none'",
  'x-content-type-options': 'nosniff',
  'x-frame-options': 'DENY',
  'referrer-policy': 'no-referrer',
  'cross-origin-resource-policy': 'same-origin',
  'cache-control': 'no-store',
};

/** The files that the page loads. A request gets one of them or none, so no URL can reach another file. */
const FILE_TYPES = new Map([
  ['page.css', 'text/css; charset=utf-8'],
  ['page.js', 'text/javascript; charset=utf-8'],
  ['icon.svg', 'image/svg+xml'],
]);

/**
 * The routes of the page. They write the responses themselves, so interceptors of the application cannot change them.
 * They are no part of its public API: `@nestjs/swagger` leaves them out, and `@nestjs/throttler` does not count them. Both
 * packages read that from metadata.
 */
@SetMetadata('swagger/apiExcludeController', [true])
export class LockDashboardController implements OnModuleInit {
  private readonly log = new Logger('LockDashboard');

  constructor(
    @Inject(Polling) private readonly polling: Polling,
    @Inject(ModuleRef) private readonly modules: ModuleRef,
  ) {}

  /** Each rate limit has a name, which the application chooses, and metadata of its own. */
  onModuleInit(): void {
    for (const { name = 'default' } of rateLimitsOf(this.modules)) {
      SetMetadata(`THROTTLER:SKIP${name}`, true)(this.constructor);
    }
  }

  /**
   * Sends the page with links that are relative to its URL, because a proxy may have removed a prefix from the path.
   * From `…/locks` they are `locks/files/…`, and from `…/locks/` they are `files/…`.
   */
  @Get()
  show(@Req() { originalUrl, url = '' }: FrameworkRequest, @Res() response: FrameworkResponse): void {
    const last = (originalUrl ?? url).split('?')[0]!.split('/').at(-1)!;
    const here = last === '' ? '' : `${encodeURIComponent(decodeURIComponent(last))}/`;
    send(response, 200, 'text/html; charset=utf-8', PAGE_SOURCE['page.html']!.replaceAll('{{here}}', here));
  }

  @Get('files/:name')
  file(@Param('name') name: string, @Res() response: FrameworkResponse): void {
    const type = FILE_TYPES.get(name);
    if (type === undefined) return sendJson(response, 404, { message: 'The lock dashboard has no such file.' });
    send(response, 200, type, PAGE_SOURCE[name]!);
  }

  @Post('state')
  async state(@Req() request: FrameworkRequest, @Res() response: FrameworkResponse): Promise<void> {
    const message = refusalOf(request.headers);
    if (message !== undefined) return sendJson(response, 403, { message });
    const { prefix = '', key, service } = textsOf(request.body);
    sendJson(response, 200, await this.polling.answer(prefix, key, service));
  }

  @Post('release')
  async release(@Req() request: FrameworkRequest, @Res() response: FrameworkResponse): Promise<void> {
    const message = refusalOf(request.headers);
    if (message !== undefined) return sendJson(response, 403, { message });
    const { service, key, claim } = textsOf(request.body);
    if (service === undefined || key === undefined || claim === undefined) {
      return sendJson(response, 400, { message: 'The body must have the strings service, key and claim.' });
    }
    const survey = this.polling.surveys.find(({ name }) => name === service);
    if (survey === undefined) {
      return sendJson(response, 404, { message: `There is no lock service ${JSON.stringify(service)}.` });
    }
    try {
      sendJson(response, 200, { released: await this.free(survey, key, claim, viewerOf(request)) });
    } catch (error) {
      if (!isLockError(error)) throw error;
      sendJson(response, error instanceof LockConfigError ? 400 : 503, { message: error.message });
    }
  }

  /** Takes the key from a holder, and logs from whom, and who did it. Returns false if the claim no longer held the key. */
  private async free(survey: Survey, key: string, claim: string, viewer: string): Promise<boolean> {
    const { locks, name: service } = survey;
    // Read before the release, because the backend forgets the owner with the claim.
    const holder = (await locks.inspect(key)).holders.find((entry) => entry.claim === claim);
    if (holder === undefined) return false;
    const removed = await locks.forceRelease(key, { claim });
    survey.expire();
    if (removed) {
      this.log.warn(
        `Lock ${JSON.stringify(key)} of service ${service}: ${viewer} has freed the key on the lock dashboard. Its holder ` +
          `was claim ${claim} of ${JSON.stringify(holder.owner ?? 'an unknown process')}`,
      );
    }
    return removed;
  }
}

/** Returns the properties of a body that are strings. */
function textsOf(body: unknown): Readonly<Record<string, string | undefined>> {
  return Object.fromEntries(Object.entries(body ?? {}).filter(([, value]) => typeof value === 'string'));
}

/** Returns who sent the request, for the log: the user as the application knows him, and the address. */
function viewerOf({ ip, socket, user }: FrameworkRequest): string {
  const { username, email, name, id, sub } = (user ?? {}) as Readonly<Record<string, unknown>>;
  const known = [username, email, name, id, sub].find((fact) => typeof fact === 'string' || typeof fact === 'number');
  return `${known === undefined ? 'a user' : JSON.stringify(known)} at ${ip ?? socket.remoteAddress}`;
}

/** Takes the response over from the framework, and sends it with the headers that all responses have. */
function send(response: FrameworkResponse, status: number, type: string, body: string): void {
  response.hijack?.();
  const headers = { ...HEADERS, 'content-type': type, 'content-length': Buffer.byteLength(body) };
  (response.raw ?? response).writeHead(status, headers).end(body);
}

function sendJson(response: FrameworkResponse, status: number, body: object): void {
  send(response, status, 'application/json; charset=utf-8', JSON.stringify(body));
}

type RateLimits = readonly { readonly name?: string }[];

/** Returns the rate limits of ThrottlerModule, or none if the application does not import it. */
function rateLimitsOf(modules: ModuleRef): RateLimits {
  try {
    const options: RateLimits | { readonly throttlers: RateLimits } = modules.get('THROTTLER:MODULE_OPTIONS', {
      strict: false,
    });
    return 'throttlers' in options ? options.throttlers : options;
  } catch {
    return [];
  }
}
