// `npm run typecheck` compiles this file, which is never run. It sets exactOptionalPropertyTypes, with which an
// optional property accepts undefined only if its type says so.
import type { ConfigurableModuleAsyncOptions } from '@nestjs/common';
import {
  type AcquireOptions,
  type JobOptions,
  type LeaderElectionOptions,
  Locked,
  type LockedOptions,
  type LockManagerOptions,
  type LockModuleExtras,
  type LockModuleOptions,
  type ReservationRunOptions,
  type ReserveOptions,
  type RunOptions,
} from 'nestjs-locked';
import type { CasBackendOptions } from 'nestjs-locked/backend';
import type { EtcdBackendOptions, EtcdTlsOptions } from 'nestjs-locked/etcd';
import type { MysqlBackendOptions } from 'nestjs-locked/mysql';
import type { PostgresBackendOptions } from 'nestjs-locked/postgres';
import type { SharedMemorySizeOptions } from 'nestjs-locked/shared-memory';
import type { CaseSelectionOptions } from 'nestjs-locked/conformance';
import type { LockDashboardExtras, LockDashboardOptions } from 'nestjs-locked/dashboard';
import type { LockTelemetryOptions } from 'nestjs-locked/opentelemetry';
import type { RedisBackendOptions } from 'nestjs-locked/redis';
import type { LockPingCheckOptions } from 'nestjs-locked/terminus';
import type { MongoFenceOptions, SqlFenceOptions } from 'nestjs-locked/transactions';
import type { ZooKeeperBackendOptions } from 'nestjs-locked/zookeeper';
import type { AsyncOptions } from '../../lib/utils/validate-async-options.js';

declare const config: { readonly waitMs?: number };

export class Orders {
  @Locked('order', { waitMs: config.waitMs })
  async ship(): Promise<void> {}
}

/** The names of the optional options that do not accept undefined. */
type Refusing<Options> = {
  [Name in keyof Options]-?: Partial<Pick<Options, Name>> extends Pick<Options, Name>
    ? { readonly [Key in Name]: undefined } extends Pick<Options, Name>
      ? never
      : Name
    : never;
}[keyof Options];

type None<Names extends never> = Names;

export type Accepted = [
  None<Refusing<AcquireOptions>>,
  None<Refusing<RunOptions>>,
  None<Refusing<ReserveOptions>>,
  None<Refusing<ReservationRunOptions>>,
  None<Refusing<LockedOptions>>,
  None<Refusing<JobOptions>>,
  None<Refusing<LeaderElectionOptions>>,
  None<Refusing<LockManagerOptions>>,
  None<Refusing<LockModuleOptions>>,
  None<Refusing<LockModuleExtras>>,
  None<Refusing<CasBackendOptions>>,
  None<Refusing<EtcdBackendOptions>>,
  None<Refusing<EtcdTlsOptions>>,
  None<Refusing<MysqlBackendOptions>>,
  None<Refusing<PostgresBackendOptions>>,
  None<Refusing<SharedMemorySizeOptions>>,
  None<Refusing<RedisBackendOptions>>,
  None<Refusing<ZooKeeperBackendOptions>>,
  None<Refusing<SqlFenceOptions>>,
  None<Refusing<MongoFenceOptions>>,
  None<Refusing<LockDashboardOptions>>,
  None<Refusing<LockDashboardExtras>>,
  None<Refusing<LockTelemetryOptions>>,
  None<Refusing<LockPingCheckOptions>>,
  None<Refusing<CaseSelectionOptions>>,
];

// `forRootAsync` refuses an option that it does not know, so it must know each option of Nest.
declare const asyncOption: keyof ConfigurableModuleAsyncOptions<unknown>;
export const knownAsyncOption: keyof AsyncOptions = asyncOption;
