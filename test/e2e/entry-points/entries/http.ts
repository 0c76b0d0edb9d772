import { Readable } from 'node:stream';
import { ConflictException, Controller, Get, HttpCode } from '@nestjs/common';
import { Param, ParseIntPipe, Sse, StreamableFile, type Type } from '@nestjs/common';
import { type AbstractHttpAdapter } from '@nestjs/core';
import { ExpressAdapter } from '@nestjs/platform-express';
import { FastifyAdapter } from '@nestjs/platform-fastify';
import { concat, map, Observable, of } from 'rxjs';
import { close } from '../../../support/apps.js';
import { type Cell, type EntryPoint, FriendsOnly, STRANGER } from '../cell.js';
import { type made, Worker, Workshop } from '../workshop.js';
import { compile } from './application.js';

const itemOf = (id: number): string => `item:${id}`;

function json(cell: Cell): Type {
  @Controller({ path: 'items', ...cell.options })
  class Items extends Worker {
    @cell.locked(itemOf, Get(':id'), HttpCode(202), FriendsOnly)
    async handle(@Param('id', ParseIntPipe) _id: number): Promise<typeof made> {
      return this.work();
    }
  }
  return Items;
}

function events(cell: Cell): Type {
  @Controller({ path: 'items', ...cell.options })
  class Items extends Worker {
    @cell.locked(itemOf, Sse(':id'), FriendsOnly)
    handle(@Param('id', ParseIntPipe) _id: number): Observable<{ data: unknown }> {
      // The first event starts the response, so that the failure occurs in the middle of it.
      return concat(of('first'), this.work()).pipe(map((data) => ({ data })));
    }
  }
  return Items;
}

function file(cell: Cell): Type {
  @Controller({ path: 'items', ...cell.options })
  class Items extends Worker {
    @cell.locked(itemOf, Get(':id'), FriendsOnly)
    async handle(@Param('id', ParseIntPipe) _id: number): Promise<StreamableFile> {
      this.workshop.look(this);
      return new StreamableFile(Readable.from(linesOf(this.workshop)));
    }
  }
  return Items;
}

/** Yields the lines of a file. The second one is computed while the file is read. */
async function* linesOf(workshop: Workshop): AsyncGenerator<string> {
  yield 'first\n';
  yield JSON.stringify(await workshop.work());
}

function entryPoint(
  controllerOf: (cell: Cell) => Type,
  adapter: () => AbstractHttpAdapter,
  shows?: string,
): EntryPoint {
  return {
    ...(shows !== undefined && { shows }),
    failure: () => new ConflictException('mine'),
    open: async (cell, site) => {
      const controller = controllerOf(cell);
      const module = await compile(site, { controllers: [controller] });
      const app = module.createNestApplication(adapter(), { forceCloseConnections: true });
      await app.listen(0, '127.0.0.1');
      const url = `${await app.getUrl()}/items/7`;
      return {
        app,
        handler: [controller, 'handle'],
        call: () => answerOf(url),
        callAsStranger: () => answerOf(`${url}?by=${STRANGER}`),
        close: () => close(app),
      };
    },
  };
}

async function answerOf(url: string): Promise<unknown> {
  const answer = await fetch(url, { signal: AbortSignal.timeout(20_000) });
  const { status, headers } = answer;
  const end = await answer.text().then(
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
