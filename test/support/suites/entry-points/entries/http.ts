import { Readable } from 'node:stream';
import { ConflictException, Controller, Get, HttpCode } from '@nestjs/common';
import { Param, ParseIntPipe, Sse, StreamableFile, type Type } from '@nestjs/common';
import { type AbstractHttpAdapter } from '@nestjs/core';
import { ExpressAdapter } from '@nestjs/platform-express';
import { FastifyAdapter } from '@nestjs/platform-fastify';
import { concat, map, Observable, of } from 'rxjs';
import { closeApp } from '../../../applications/apps.js';
import { type Variant, type EntryPoint, CallerGuard, UNAUTHORIZED_CALLER } from '../variant.js';
import { type made, Worker, Workload } from '../workload.js';
import { compileApp } from './application.js';

const getItem = (id: number): string => `item:${id}`;

function json(variant: Variant): Type {
  @Controller({ path: 'items', ...variant.options })
  class Items extends Worker {
    @variant.locked(getItem, Get(':id'), HttpCode(202), CallerGuard)
    async handle(@Param('id', ParseIntPipe) _id: number): Promise<typeof made> {
      return this.work();
    }
  }
  return Items;
}

function events(variant: Variant): Type {
  @Controller({ path: 'items', ...variant.options })
  class Items extends Worker {
    @variant.locked(getItem, Sse(':id'), CallerGuard)
    handle(@Param('id', ParseIntPipe) _id: number): Observable<{ data: unknown }> {
      // The first event starts the response, so that the failure occurs in the middle of it.
      return concat(of('first'), this.work()).pipe(map((data) => ({ data })));
    }
  }
  return Items;
}

function file(variant: Variant): Type {
  @Controller({ path: 'items', ...variant.options })
  class Items extends Worker {
    @variant.locked(getItem, Get(':id'), CallerGuard)
    async handle(@Param('id', ParseIntPipe) _id: number): Promise<StreamableFile> {
      this.workload.recordCall(this);
      return new StreamableFile(Readable.from(generateLines(this.workload)));
    }
  }
  return Items;
}

/** Yields the lines of a file. The second one is computed while the file is read. */
async function* generateLines(workload: Workload): AsyncGenerator<string> {
  yield 'first\n';
  yield JSON.stringify(await workload.work());
}

function entryPoint(
  createController: (variant: Variant) => Type,
  adapter: () => AbstractHttpAdapter,
  shows?: string,
): EntryPoint {
  return {
    ...(shows !== undefined && { shows }),
    failure: () => new ConflictException('mine'),
    open: async (variant, appContext) => {
      const controller = createController(variant);
      const module = await compileApp(appContext, { controllers: [controller] });
      const app = module.createNestApplication(adapter(), { forceCloseConnections: true });
      await app.listen(0, '127.0.0.1');
      const url = `${await app.getUrl()}/items/7`;
      return {
        app,
        handler: [controller, 'handle'],
        call: () => fetchResponse(url),
        callUnauthorized: () => fetchResponse(`${url}?by=${UNAUTHORIZED_CALLER}`),
        close: () => closeApp(app),
      };
    },
  };
}

async function fetchResponse(url: string): Promise<unknown> {
  const response = await fetch(url, { signal: AbortSignal.timeout(20_000) });
  const { status, headers } = response;
  const end = await response.text().then(
    (body) => ({ body }),
    (error: Error) => ({ error: error.message }),
  );
  return { status, type: headers.get('content-type'), retryAfter: headers.get('retry-after'), ...end };
}

const express = (): AbstractHttpAdapter => new ExpressAdapter();
const fastify = (): AbstractHttpAdapter => new FastifyAdapter();

export const httpEntryPoints = {
  'HTTP on Express': entryPoint(json, express),
  'HTTP on Fastify': entryPoint(json, fastify),
  'server-sent events on Express': entryPoint(events, express),
  'server-sent events on Fastify': entryPoint(events, fastify),
  'streamed file on Express': entryPoint(file, express, 'terminated'),
  'streamed file on Fastify': entryPoint(file, fastify, 'terminated'),
};
