/*
 * The private names of `@nestjs/microservices` that this package relies on. Tested with version 12.
 *
 * | Name                    | Used for                                                       |
 * | ----------------------- | -------------------------------------------------------------- |
 * | `microservices:pattern` | recognizing a method with `@MessagePattern` or `@EventPattern` |
 * | `streaming` of these    | telling `@GrpcMethod` from the decorators for client streams   |
 *
 * Early releases of version 10 read these handlers from the prototype of an instance, and later ones from the instance
 * itself. If a wrapper is not seen, LockInterceptor logs a warning when it first calls the handler.
 */
import 'reflect-metadata';
import type { EventEmitter } from 'node:events';
import type { ArgumentsHost } from '@nestjs/common';
import { hasMethod, isObject } from '../utils/validate-options.js';

const PATTERN_METADATA = 'microservices:pattern';
const CLIENT_STREAMING_TYPES: readonly unknown[] = ['rx_stream', 'pt_stream'];

/** The server's side of a call in `@grpc/grpc-js`. It emits `cancelled` when the client gives up. */
export interface GrpcCall extends EventEmitter {
  readonly cancelled: boolean;
}

export function isMessageHandler(method: object): boolean {
  return Reflect.hasMetadata(PATTERN_METADATA, method);
}

/** Returns whether a method handles a stream of messages from a gRPC client. */
export function isGrpcStreamHandler(method: object): boolean {
  return hasStreamingType(method, CLIENT_STREAMING_TYPES);
}

/** Returns whether a method has `@GrpcMethod`. Its response may be one message or a stream. */
export function isGrpcMethodHandler(method: object): boolean {
  return hasStreamingType(method, ['no_stream']);
}

function hasStreamingType(method: object, types: readonly unknown[]): boolean {
  const patterns: unknown[] = [Reflect.getMetadata(PATTERN_METADATA, method)].flat();
  return patterns.some((each) => isObject(each) && 'streaming' in each && types.includes(each.streaming));
}

/** Returns the call among the arguments of a gRPC handler, or undefined on other transports. */
export function findGrpcCall(host: ArgumentsHost): GrpcCall | undefined {
  if (host.getType() !== 'rpc') return undefined;
  return host.getArgs<unknown[]>().find((each): each is GrpcCall => hasMethod(each, 'sendMetadata'));
}

/** Returns whether a gRPC client has canceled a call whose response is a stream. */
export function isCanceledGrpcStream(host: ArgumentsHost): boolean {
  const call = findGrpcCall(host);
  return call?.cancelled === true && hasMethod(call, 'write');
}
