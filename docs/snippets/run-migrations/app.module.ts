import { Module } from '@nestjs/common';
import { ConfigModule, ConfigService } from '@nestjs/config';
import { LockModule } from 'nestjs-locked';
import { PostgresBackend } from 'nestjs-locked/postgres';
import { DataSource } from 'typeorm';
import { CreateUsers1767225600000 } from './create-users.migration.js';

const getUrl = (config: ConfigService) =>
  config.get('DATABASE_URL', 'postgres://postgres@127.0.0.1/postgres');

function createDataSource(config: ConfigService) {
  const migrations = [CreateUsers1767225600000];
  return new DataSource({ type: 'postgres', url: getUrl(config), migrations }).initialize();
}

@Module({
  imports: [
    ConfigModule.forRoot({ isGlobal: true }),
    LockModule.forRootAsync({
      inject: [ConfigService],
      useFactory: (config: ConfigService) => ({
        backend: new PostgresBackend({ url: getUrl(config), createTable: true }),
      }),
    }),
  ],
  providers: [{ provide: DataSource, inject: [ConfigService], useFactory: createDataSource }],
})
export class AppModule {}
