import type { Dependencies } from '../../support/processes/installation.js';

/** An application with exact versions of Nest and of all optional peers. */
export interface PeerApplication {
  readonly nest: string;
  readonly dependencies: Dependencies;
}

/** The applications of peer-versions.spec.ts, from old versions to the newest. docs/versions.md lists them. */
export const PEER_APPLICATIONS: readonly PeerApplication[] = [
  {
    nest: '10.0.0',
    dependencies: {
      '@nestjs/schedule': '4.0.0',
      '@nestjs/terminus': '10.0.0',
      '@opentelemetry/api': '1.3.0',
      'better-sqlite3': '9.6.0',
      cron: '3.1.3',
      ioredis: '4.31.0',
      mongodb: '6.13.0',
      mysql2: '2.3.3',
      pg: '8.0.3',
      redis: '4.7.1',
      'reflect-metadata': '0.1.12',
      rxjs: '7.2.0',
      zookeeper: '5.6.0',
    },
  },
  {
    nest: '10.4.22',
    dependencies: {
      '@nestjs/schedule': '5.0.1',
      '@nestjs/terminus': '10.3.0',
      '@opentelemetry/api': '1.4.1',
      'better-sqlite3': '11.10.0',
      cron: '3.5.0',
      ioredis: '5.0.0',
      mongodb: '6.21.0',
      mysql2: '3.0.0',
      pg: '8.11.3',
      redis: '5.0.0',
      'reflect-metadata': '0.1.14',
      rxjs: '7.8.2',
      zookeeper: '6.2.3',
    },
  },
  {
    nest: '11.2.10',
    dependencies: {
      '@nestjs/schedule': '6.1.3',
      '@nestjs/terminus': '11.1.1',
      '@opentelemetry/api': '1.9.1',
      'better-sqlite3': '12.11.1',
      cron: '4.4.0',
      ioredis: '5.11.1',
      mongodb: '7.0.0',
      mysql2: '3.9.0',
      pg: '8.20.0',
      redis: '5.12.5',
      'reflect-metadata': '0.2.2',
      rxjs: '7.8.2',
      zookeeper: '7.0.0',
    },
  },
  {
    nest: '12.5.1',
    dependencies: {
      '@nestjs/schedule': '12.0.2',
      '@nestjs/terminus': '12.2.0',
      '@opentelemetry/api': '1.10.0',
      'better-sqlite3': '13.2.0',
      cron: '4.4.0',
      ioredis: '6.2.0',
      mongodb: '7.10.1',
      mysql2: '3.27.0',
      pg: '8.23.1',
      redis: '6.4.0',
      'reflect-metadata': '0.2.2',
      rxjs: '7.8.2',
      zookeeper: '7.3.0',
    },
  },
];
