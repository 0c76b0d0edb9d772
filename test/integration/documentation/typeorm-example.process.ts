// One replica of the application with @Transactional() of docs/transactions.md, which prints its URL. It runs outside
// of Jest, which cannot load `nestjs-cls`: a CommonJS package that requires ES modules.
import { NestFactory } from '@nestjs/core';
import { AppModule } from '../../../docs/snippets/orms/typeorm/app.module.js';

const app = await NestFactory.create(AppModule, { logger: ['error'] });
await app.listen(0, '127.0.0.1');
console.log(await app.getUrl());
