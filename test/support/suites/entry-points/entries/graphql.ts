import { ApolloDriver, type ApolloDriverConfig } from '@nestjs/apollo';
import { Injectable, type Type } from '@nestjs/common';
import { Args, Field, GraphQLModule, Int, Mutation, ObjectType, Query, ResolveField, Resolver } from '@nestjs/graphql';
import { GraphQLError } from 'graphql';
import { closeApp } from '../../../applications/apps.js';
import { type Variant, type EntryPoint, CallerGuard, UNAUTHORIZED_CALLER } from '../variant.js';
import { Worker } from '../workload.js';
import { compileApp } from './application.js';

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
const getItem = (_by: string | undefined, item: number): string => `item:${item}`;

function root(variant: Variant, Operation: typeof Query | typeof Mutation): Type {
  @Injectable(variant.options)
  @Resolver()
  class Items extends Worker {
    @variant.locked(getItem, Operation(() => Made, { name: 'handle' }), CallerGuard)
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

function field(variant: Variant): Type {
  @Injectable(variant.options)
  @Resolver(() => Shelf)
  class Shelves extends Worker {
    @Query(() => Shelf)
    shelf(): Shelf {
      return { id: 7 };
    }

    @variant.locked(getItem, ResolveField(() => Made, { name: 'handle' }), CallerGuard)
    async handle(@Args(by) _by: string | undefined, @Args(id) _id: number): Promise<Made> {
      return this.work();
    }
  }
  return Shelves;
}

const handleBy = (caller: string): string => `handle(by: "${caller}", id: 7) { made empty }`;

function entryPoint(
  createResolver: (variant: Variant) => Type,
  createDocument: (caller: string) => string,
): EntryPoint {
  return {
    failure: () => new GraphQLError('mine', { extensions: { code: 'MINE', nested: [1, null] } }),
    open: async (variant, appContext) => {
      const resolver = createResolver(variant);
      const module = await compileApp(appContext, {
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
        call: () => fetchResponse(url, createDocument('friend')),
        callUnauthorized: () => fetchResponse(url, createDocument(UNAUTHORIZED_CALLER)),
        close: () => closeApp(app),
      };
    },
  };
}

async function fetchResponse(url: string, query: string): Promise<unknown> {
  const headers = { 'content-type': 'application/json' };
  const signal = AbortSignal.timeout(20_000);
  const response = await fetch(url, { method: 'POST', headers, body: JSON.stringify({ query }), signal });
  return { status: response.status, body: (await response.json()) as unknown };
}

export const graphqlEntryPoints = {
  'GraphQL query': entryPoint(
    (variant) => root(variant, Query),
    (caller) => `{ ${handleBy(caller)} }`,
  ),
  'GraphQL mutation': entryPoint(
    (variant) => root(variant, Mutation),
    (caller) => `mutation { ${handleBy(caller)} }`,
  ),
  'GraphQL field': entryPoint(field, (caller) => `{ shelf { id ${handleBy(caller)} } }`),
};
