/*
 * The private names of `@nestjs/microservices` that this package relies on. Tested with version 12.
 *
 * | Name                    | Used for                                                       |
 * | ----------------------- | -------------------------------------------------------------- |
 * | `microservices:pattern` | recognizing a method with `@MessagePattern` or `@EventPattern` |
 * | `streaming` of these    | recognizing `@GrpcStreamMethod` and `@GrpcStreamCall`          |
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
  const patterns: unknown[] = [Reflect.getMetadata(PATTERN_METADATA, method)].flat();
  return patterns.some(
    (each) => isObject(each) && 'streaming' in each && CLIENT_STREAMING_TYPES.includes(each.streaming),
  );
}

/** Returns the call among the arguments of a gRPC handler, or undefined on other transports. */
export function findGrpcCall(host: ArgumentsHost): GrpcCall | undefined {
  if (host.getType() !== 'rpc') return undefined;
  return host.getArgs<unknown[]>().find((each): each is GrpcCall => hasMethod(each, 'sendMetadata'));
}
