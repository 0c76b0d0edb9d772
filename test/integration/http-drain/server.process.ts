// An application without locks. Its routes respond when the shutdown has closed the port.
import 'reflect-metadata';
import { readFileSync } from 'node:fs';
import type { IncomingMessage } from 'node:http';
import type { AddressInfo, Server } from 'node:net';
import { Readable } from 'node:stream';
import { buffer } from 'node:stream/consumers';
import { Controller, Get, Module, Param, ParseIntPipe, Put, Req, StreamableFile } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { ExpressAdapter } from '@nestjs/platform-express';
import { FastifyAdapter } from '@nestjs/platform-fastify';
import { LockModule } from 'nestjs-locked';
import { until } from '../../support/time/until.js';

export interface Settings {
  readonly platform: 'Express' | 'Fastify';
  readonly isHttp2: boolean;
  /** The paths of a certificate and its key. */
  readonly tls: { readonly cert: string; readonly key: string } | undefined;
  readonly hasModule: boolean;
}

const { platform, isHttp2, tls, hasModule } = JSON.parse(process.argv[2]!) as Settings;

async function waitForShutdown(): Promise<void> {
  console.log('request');
  await until('the port is closed', () => !server.listening);
}

@Controller()
class Routes {
  @Get('quick')
  quick(): string {
    return 'ok';
  }

  @Get('whole/:size')
  async whole(@Param('size', ParseIntPipe) size: number): Promise<string> {
    await waitForShutdown();
    return 'x'.repeat(size);
  }

  @Get('stream/:size')
  stream(@Param('size', ParseIntPipe) size: number): StreamableFile {
    const generate = async function* (): AsyncGenerator<Buffer> {
      yield Buffer.alloc(1);
      await waitForShutdown();
      yield Buffer.alloc(size - 1);
    };
    return new StreamableFile(Readable.from(generate()));
  }

  @Put('upload')
  async upload(@Req() request: IncomingMessage & { raw?: IncomingMessage }): Promise<string> {
    const [body] = await Promise.all([buffer(request.raw ?? request), waitForShutdown()]);
    return 'x'.repeat(body.length / 1_000);
  }

  @Put('unread-upload')
  async ignoreUpload(): Promise<string> {
    await waitForShutdown();
    return 'no';
  }

  beforeApplicationShutdown(): void {
    console.log('hook beforeApplicationShutdown');
  }

  onApplicationShutdown(): void {
    console.log('hook onApplicationShutdown');
  }
}

@Module({ imports: hasModule ? [LockModule.forRoot({ drainMs: 100 })] : [], controllers: [Routes] })
class AppModule {}

const https = tls && { cert: readFileSync(tls.cert), key: readFileSync(tls.key) };

function createFastifyAdapter(): FastifyAdapter {
  const adapter = isHttp2
    ? new FastifyAdapter({ http2: true, ...(https && { https }) })
    : new FastifyAdapter(https && { https });
  adapter.getInstance().addContentTypeParser('application/octet-stream', (_request, _body, done) => done(null));
  return adapter;
}

const adapter = platform === 'Express' ? new ExpressAdapter() : createFastifyAdapter();
const app = await NestFactory.create(AppModule, adapter, { logger: ['error'], ...(https && { httpsOptions: https }) });
await app.enableShutdownHooks().listen(0, '127.0.0.1');
const server = app.getHttpServer() as Server;
const close = server.close.bind(server);
server.close = (callback) => {
  close(callback);
  console.log('Nest has closed the server');
  return server;
};
process.on('message', () => process.send!((server.address() as AddressInfo).port));
console.log('ready');
