import type { OutgoingHttpHeaders, ServerResponse } from 'node:http';
import { json } from 'node:stream/consumers';
import { BadRequestException, Get, Inject, Logger, type OnModuleInit, Param, Post, Req, Res } from '@nestjs/common';
import { ModuleRef } from '@nestjs/core';
import { isLockError } from '../../errors/is-lock-error.js';
import { LockConfigError } from '../../errors/lock-config.error.js';
import { stringifyForLog } from '../../errors/messages.js';
import type { LockScanner } from '../diagnostics/survey/lock-scanner.js';
import { ASSETS } from './assets.js';
import type { FrameworkRequest } from './guards/framework-request.interface.js';
import { validateRequestOrigin } from './guards/validate-request-origin.js';
import { ExcludeFromSwagger } from './interop/swagger.adapter.js';
import { skipThrottlers } from './interop/throttler.adapter.js';
import { LockDashboardService } from './lock-dashboard.service.js';

/** An Express or Fastify response. */
type FrameworkResponse = ServerResponse & { readonly raw?: ServerResponse; hijack?(): void };

/** Enough for the longest key and the longest prefix, even if JSON escapes each character. */
const MAX_BODY_BYTES = 16_384;

const SECURITY_HEADERS: OutgoingHttpHeaders = {
  // Blocks inline code and resources from other origins. Also prevents clickjacking, because no other site may embed
  // the page in a frame.
  'content-security-policy':
    "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; " +
    "base-uri 'none'; form-action 'none'; frame-ancestors 'none'",
  'x-content-type-options': 'nosniff',
  'x-frame-options': 'DENY',
  'referrer-policy': 'no-referrer',
  'cross-origin-resource-policy': 'same-origin',
  'cache-control': 'no-store',
};

/** The content type of each static file. Only these files are served, so no URL can reach any other file. */
const CONTENT_TYPES = new Map([
  ['page.css', 'text/css; charset=utf-8'],
  ['page.js', 'text/javascript; charset=utf-8'],
  ['icon.svg', 'image/svg+xml'],
]);

/** The methods of `LockDashboardController` that handle requests. */
export const HANDLER_NAMES = ['getPage', 'getFile', 'getState', 'release'] as const;

/**
 * The routes of the dashboard. The handlers write their responses directly, so that the interceptors of the application
 * cannot change them. The routes are not part of the API of the application, so the controller has metadata that
 * excludes them from `@nestjs/swagger` and `@nestjs/throttler`.
 */
@ExcludeFromSwagger()
export class LockDashboardController implements OnModuleInit {
  private readonly logger = new Logger('LockDashboard');

  constructor(
    @Inject(LockDashboardService) private readonly dashboardService: LockDashboardService,
    @Inject(ModuleRef) private readonly moduleRef: ModuleRef,
  ) {}

  onModuleInit(): void {
    skipThrottlers(this, this.moduleRef);
  }

  /**
   * Sends the HTML page. Its links are relative, because a proxy may have removed a prefix from the path. They have the
   * form `locks/files/…` if the URL ends with `/locks`, and `files/…` if it ends with `/locks/`.
   */
  @Get()
  getPage(@Req() { originalUrl, url = '' }: FrameworkRequest, @Res() response: FrameworkResponse): void {
    const lastSegment = (originalUrl ?? url).split('?')[0]!.split('/').at(-1)!;
    const basePath = lastSegment === '' ? '' : `${encodeURIComponent(decodeURIComponent(lastSegment))}/`;
    send(response, 200, 'text/html; charset=utf-8', ASSETS['page.html']!.replaceAll('{{here}}', basePath));
  }

  @Get('files/:name')
  getFile(@Param('name') name: string, @Res() response: FrameworkResponse): void {
    const contentType = CONTENT_TYPES.get(name);
    if (contentType === undefined) return sendJson(response, 404, { message: 'The lock dashboard has no such file.' });
    send(response, 200, contentType, ASSETS[name]!);
  }

  @Post('state')
  async getState(@Req() request: FrameworkRequest, @Res() response: FrameworkResponse): Promise<void> {
    const message = validateRequestOrigin(request.headers);
    if (message !== undefined) return sendJson(response, 403, { message });
    const { prefix = '', key, service } = pickStringFields(await readBody(request));
    sendJson(response, 200, await this.dashboardService.getState(prefix, key, service));
  }

  @Post('release')
  async release(@Req() request: FrameworkRequest, @Res() response: FrameworkResponse): Promise<void> {
    const message = validateRequestOrigin(request.headers);
    if (message !== undefined) return sendJson(response, 403, { message });
    const { service, key, claim } = pickStringFields(await readBody(request));
    if (service === undefined || key === undefined || claim === undefined) {
      return sendJson(response, 400, { message: 'The body must have the strings service, key and claim.' });
    }
    const scanner = this.dashboardService.scanners.find(({ name }) => name === service);
    if (scanner === undefined) {
      return sendJson(response, 404, { message: `There is no lock service ${JSON.stringify(service)}.` });
    }
    try {
      sendJson(response, 200, { released: await this.forceRelease(scanner, key, claim, describeUser(request)) });
    } catch (error) {
      if (!isLockError(error)) throw error;
      sendJson(response, error instanceof LockConfigError ? 400 : 503, { message: error.message });
    }
  }

  /**
   * Force-releases a claim, and logs the claim's process and the user who requested the release. Returns false if the
   * claim no longer held the key.
   */
  private async forceRelease(scanner: LockScanner, key: string, claim: string, user: string): Promise<boolean> {
    const { locks, name: service } = scanner;
    // Read the holder first, because the release deletes the description of its process together with the claim.
    const holder = (await locks.inspect(key)).holders.find((entry) => entry.claim === claim);
    if (holder === undefined) return false;
    const wasReleased = await locks.forceRelease(key, { claim });
    scanner.invalidate();
    if (wasReleased) {
      const { process: processInfo, reservation } = holder;
      const reservationText = reservation === undefined ? '' : `, reserved by ${stringifyForLog(reservation.owner)}`;
      this.logger.warn(
        `Lock ${stringifyForLog(key)} of service ${service}: ${user} has freed the key on the lock dashboard. ` +
          `Its holder was claim ${claim} of ${stringifyForLog(processInfo ?? 'an unknown process')}${reservationText}`,
      );
    }
    return wasReleased;
  }
}

/** Returns the parsed body, and reads it first if no parser has, as in an application with `bodyParser: false`. */
async function readBody(request: FrameworkRequest): Promise<unknown> {
  const { body, headers, readable } = request;
  const length = headers['transfer-encoding'] === undefined ? Number(headers['content-length'] ?? 0) : Infinity;
  try {
    if (typeof body === 'string' || Buffer.isBuffer(body)) return JSON.parse(body.toString());
    // A parser of Express 4 sets an empty body even if it leaves the request unread.
    const isParsed = readable ? Object.keys(body ?? {}).length > 0 : body !== undefined;
    if (isParsed || length === 0) return body;
    if (readable && length <= MAX_BODY_BYTES) return await json(request);
  } catch {
    // The message below covers invalid JSON too.
  }
  throw new BadRequestException('The lock dashboard cannot read this body. Give its routes a JSON body parser.');
}

/** Returns the properties of a request body whose values are strings. */
function pickStringFields(body: unknown): Readonly<Record<string, string | undefined>> {
  return Object.fromEntries(Object.entries(body ?? {}).filter(([, value]) => typeof value === 'string'));
}

/** Describes the sender of a request for the log: the authenticated user, if any, and the IP address. */
function describeUser({ ip, socket, user }: FrameworkRequest): string {
  const { username, email, name, id, sub } = (user ?? {}) as Readonly<Record<string, unknown>>;
  const identifier = [username, email, name, id, sub].find(
    (value) => typeof value === 'string' || typeof value === 'number',
  );
  return `${identifier === undefined ? 'a user' : stringifyForLog(identifier)} at ${ip ?? socket?.remoteAddress}`;
}

/** Sends a response with the security headers, bypassing Express or Fastify. */
function send(response: FrameworkResponse, status: number, contentType: string, body: string): void {
  response.hijack?.();
  const headers = { ...SECURITY_HEADERS, 'content-type': contentType, 'content-length': Buffer.byteLength(body) };
  (response.raw ?? response).writeHead(status, headers).end(body);
}

function sendJson(response: FrameworkResponse, status: number, body: object): void {
  send(response, status, 'application/json; charset=utf-8', JSON.stringify(body));
}
