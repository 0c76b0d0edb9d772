/** All options of the command line, in the form that `parseArgs` takes, with their lines of the help. */
export const OPTIONS = {
  url: { type: 'string', usage: '--url URL', help: 'The URL of the backend. Default: $NESTJS_LOCKED_URL' },
  prefix: {
    type: 'string',
    usage: '--prefix NAME',
    help: 'The prefix on Redis and etcd, or the root on ZooKeeper. Default: $NESTJS_LOCKED_PREFIX',
  },
  table: {
    type: 'string',
    usage: '--table NAME',
    help: 'The table on PostgreSQL and MySQL, or the collection on MongoDB. Default: $NESTJS_LOCKED_TABLE',
  },
  database: {
    type: 'string',
    usage: '--database NAME',
    help: 'The database on MongoDB, instead of that of the URL. Default: $NESTJS_LOCKED_DATABASE',
  },
  'redis-client': {
    type: 'string',
    usage: '--redis-client KIND',
    help: 'The client of the application: cluster or standalone. Default: $NESTJS_LOCKED_REDIS_CLIENT',
  },
  json: { type: 'boolean', usage: '--json', help: 'Print one JSON document' },
  timeout: { type: 'string', usage: '--timeout SECONDS', help: 'Give up after this time. Default: 45' },
  help: { type: 'boolean', short: 'h', usage: '-h, --help', help: 'Show the help, also for one command' },
  version: { type: 'boolean', usage: '--version', help: 'Show the version' },
  limit: { type: 'string', usage: '--limit COUNT', help: 'Show at most this many keys. Default: 200' },
  claim: { type: 'string', usage: '--claim NAME', help: 'Release only this holder, named as inspect shows it' },
  yes: { type: 'boolean', short: 'y', usage: '-y, --yes', help: 'Do not ask' },
  strict: { type: 'boolean', usage: '--strict', help: 'Count a warning as a failure' },
  'min-replicas': {
    type: 'string',
    usage: '--min-replicas COUNT',
    help: 'The option minReplicas of the application, on Redis. Default: 0',
  },
  'accept-loss-on-restart': {
    type: 'boolean',
    usage: '--accept-loss-on-restart',
    help: 'Accept a Redis that forgets its locks when it crashes',
  },
  'fence-table': {
    type: 'string',
    usage: '--fence-table NAME',
    help: 'Also check this table of fenced transactions (PostgreSQL and MySQL)',
  },
} as const;

export type OptionName = keyof typeof OPTIONS;

/** The options that every command accepts. */
export const COMMON_OPTIONS: readonly OptionName[] = [
  'url',
  'prefix',
  'table',
  'database',
  'redis-client',
  'json',
  'timeout',
  'help',
  'version',
];

/** The two kinds of Redis clients store the same lock under different keys. */
export type RedisClientKind = 'cluster' | 'standalone';

/** The options of one call, with the environment variables and the defaults applied. */
export interface Options {
  readonly url: string;
  readonly prefix: string | undefined;
  readonly table: string | undefined;
  readonly database: string | undefined;
  readonly redisClient: RedisClientKind | undefined;
  readonly timeoutMs: number;
  readonly limit: number;
  readonly claim: string | undefined;
  readonly yes: boolean;
  readonly strict: boolean;
  readonly fenceTable: string | undefined;
  readonly minReplicas: number | undefined;
  readonly acceptLossOnRestart: boolean | undefined;
}

/** The environment variables that the command line reads. */
export interface Environment {
  readonly NESTJS_LOCKED_URL?: string | undefined;
  readonly NESTJS_LOCKED_PREFIX?: string | undefined;
  readonly NESTJS_LOCKED_TABLE?: string | undefined;
  readonly NESTJS_LOCKED_DATABASE?: string | undefined;
  readonly NESTJS_LOCKED_REDIS_CLIENT?: string | undefined;
  readonly NO_COLOR?: string | undefined;
}
