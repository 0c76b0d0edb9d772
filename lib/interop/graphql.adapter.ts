/*
 * The names of `@nestjs/graphql` that this package relies on. Tested with version 14, which exports them as constants.
 *
 * | Name                                                    | Used for                                          |
 * | ------------------------------------------------------- | ------------------------------------------------- |
 * | `graphql:resolver_type`                                 | finding the resolvers that an interceptor covers  |
 * | `graphql:resolve_property`, `graphql:resolve_reference` | recognizing a field resolver                      |
 * | `GqlModuleOptions`                                      | telling whether field resolvers have interceptors |
 *
 * The package reads resolvers from the prototype of an instance. If the first name or this behavior changes,
 * LockInterceptor logs a warning when it first calls a resolver.
 */
import 'reflect-metadata';
import type { Type } from '@nestjs/common';
import type { ModulesContainer } from '@nestjs/core';

const RESOLVER_TYPE_METADATA = 'graphql:resolver_type';
const FIELD_RESOLVER_METADATA = ['graphql:resolve_property', 'graphql:resolve_reference'];
const GRAPHQL_MODULE_OPTIONS = 'GqlModuleOptions';
const ROOT_TYPES: readonly unknown[] = ['Query', 'Mutation', 'Subscription'];

interface GraphqlOptions {
  readonly fieldResolverEnhancers?: readonly string[];
}

/** Returns whether a method may be a resolver. `@Resolver` marks the class, and `@Query` or `@Mutation` the method. */
export function isResolver(type: Type, method: object): boolean {
  return [type, method].some((target) => Reflect.hasMetadata(RESOLVER_TYPE_METADATA, target));
}

/** Returns whether a method resolves a query, a mutation or a subscription. */
export function isRootResolver(type: Function, method: object): boolean {
  const [ofMethod, ofClass] = [method, type].map((target) => Reflect.getMetadata(RESOLVER_TYPE_METADATA, target));
  return ROOT_TYPES.includes(ofMethod ?? ofClass);
}

export function isFieldResolver(method: object): boolean {
  return FIELD_RESOLVER_METADATA.some((key) => Reflect.hasMetadata(key, method));
}

/** Returns whether a GraphQLModule calls no interceptors for field resolvers, which is its default. */
export function skipsFieldInterceptors(modules: ModulesContainer): boolean {
  return [...modules.values()].some(({ providers }) => {
    const options = providers.get(GRAPHQL_MODULE_OPTIONS)?.instance as GraphqlOptions | undefined;
    return options !== undefined && options.fieldResolverEnhancers?.includes('interceptors') !== true;
  });
}
