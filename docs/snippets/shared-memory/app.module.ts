import { Module } from '@nestjs/common';
import { LockModule } from 'nestjs-locked';
import { SharedMemoryBackend } from 'nestjs-locked/shared-memory';
import { lockBuffer } from './lock-buffer.js';

@Module({
  imports: [
    LockModule.forRootAsync({
      useFactory: () => ({ backend: new SharedMemoryBackend({ buffer: lockBuffer }) }),
    }),
  ],
})
export class AppModule {}
