// A replica with the module of docs/backends/zookeeper.md that is killed in its locked method.
import { NestFactory } from '@nestjs/core';
import { LockService } from 'nestjs-locked';
import { AppModule } from '../../../docs/snippets/zookeeper/app.module.js';

const app = await NestFactory.createApplicationContext(AppModule, { logger: false });
await app.get(LockService).run(process.argv[2]!, () => process.kill(process.pid, 'SIGKILL'));
