import { Module } from '@nestjs/common';
import { ConfigModule, ConfigService } from '@nestjs/config';
import { LockModule } from 'nestjs-locked';
import { CasBackend } from 'nestjs-locked/backend';
import { FolderStore } from './folder.store.js';

@Module({
  imports: [
    ConfigModule.forRoot({ isGlobal: true }),
    LockModule.forRootAsync({
      inject: [ConfigService],
      useFactory: (config: ConfigService) => ({
        backend: new CasBackend({
          store: new FolderStore(config.get('LOCKS_FOLDER', 'locks')),
        }),
      }),
    }),
  ],
})
export class AppModule {}
