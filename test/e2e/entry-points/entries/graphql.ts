import { ApolloDriver, type ApolloDriverConfig } from '@nestjs/apollo';
import { Injectable, type Type } from '@nestjs/common';
import { Args, Field, GraphQLModule, Int, Mutation, ObjectType, Query, ResolveField, Resolver } from '@nestjs/graphql';
import { GraphQLError } from 'graphql';
import { close } from '../../../support/apps.js';
import { type Cell, type EntryPoint, FriendsOnly, STRANGER } from '../cell.js';
import { Worker } from '../workshop.js';
import { compile } from './application.js';

@ObjectType()
class Made {
  @Field(() => String)
  made!: string;

  @Field(() => String)
  empty!: string;
}

@ObjectType()
class Shelf {
  @Field(() => Int)
  id!: number;
}

const by = { name: 'by', type: () => String, nullable: true };
const id = { name: 'id', type: () => Int };
const itemOf = (_by: string | undefined, item: number): string => `item:${item}`;

function root(cell: Cell, Operation: typeof Query | typeof Mutation): Type {
  @Injectable(cell.options)
  @Resolver()
  class Items extends Worker {
    @cell.locked(itemOf, Operation(() => Made, { name: 'handle' }), FriendsOnly)
    async handle(@Args(by) _by: string | undefined, @Args(id) _id: number): Promise<Made> {
      return this.work();
    }

    @Query(() => String)
    schemasNeedAQuery(): string {
      return '';
    }
  }
  return Items;
}

function field(cell: Cell): Type {
  @Injectable(cell.options)
  @Resolver(() => Shelf)
  class Shelves extends Worker {
    @Query(() => Shelf)
    shelf(): Shelf {
      return { id: 7 };
    }

    @cell.locked(itemOf, ResolveField(() => Made, { name: 'handle' }), FriendsOnly)
    async handle(@Args(by) _by: string | undefined, @Args(id) _id: number): Promise<Made> {
      return this.work();
    }
  }
  return Shelves;
}

const handleBy = (caller: string): string => `handle(by: "${caller}", id: 7) { made empty }`;

function entryPoint(resolverOf: (cell: Cell) => Type, documentOf: (caller: string) => string): EntryPoint {
  return {
    failure: () => new GraphQLError('mine', { extensions: { code: 'MINE', nested: [1, null] } }),
    open: async (cell, site) => {
      const resolver = resolverOf(cell);
      const module = await compile(site, {
        imports: [
          GraphQLModule.forRoot<ApolloDriverConfig>({
            driver: ApolloDriver,
            autoSchemaFile: true,
            // By default, Nest applies no guards, filters and interceptors to fields.
            fieldResolverEnhancers: ['guards', 'filters', 'interceptors'],
          }),
        ],
        providers: [resolver],
      });
      const app = module.createNestApplication({ forceCloseConnections: true });
      await app.listen(0, '127.0.0.1');
      const url = `${await app.getUrl()}/graphql`;
      return {
        app,
        handler: [resolver, 'handle'],
        call: () => answerOf(url, documentOf('friend')),
        callAsStranger: () => answerOf(url, documentOf(STRANGER)),
        close: () => close(app),
      };
    },
  };
}

async function answerOf(url: string, query: string): Promise<unknown> {
  const headers = { 'content-type': 'application/json' };
  const signal = AbortSignal.timeout(20_000);
  const answer = await fetch(url, { method: 'POST', headers, body: JSON.stringify({ query }), signal });
  return { status: answer.status, body: (await answer.json()) as unknown };
}

export const graphqlEntryPoints = {
  'GraphQL query': entryPoint(
    (cell) => root(cell, Query),
    (caller) => `{ ${handleBy(caller)} }`,
  ),
  'GraphQL mutation': entryPoint(
    (cell) => root(cell, Mutation),
    (caller) => `mutation { ${handleBy(caller)} }`,
  ),
  'GraphQL field': entryPoint(field, (caller) => `{ shelf { id ${handleBy(caller)} } }`),
};
