// Starts the `AppModule` of the file that the argument names, as the `main.ts` of a sample does.
import 'reflect-metadata';
import { pathToFileURL } from 'node:url';
import type { Type } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';

const { AppModule } = (await import(pathToFileURL(process.argv[2]!).href)) as { AppModule: Type };
const app = await NestFactory.create(AppModule, { logger: ['error', 'warn'] });
app.enableShutdownHooks();
await app.listen(0, '127.0.0.1');
console.log(`ready at ${await app.getUrl()}`);
