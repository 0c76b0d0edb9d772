// Starts the application of a snippet of the documentation, and makes five deposits of 1 at once.
//
//   node run-snippet.mjs <snippet> <id of the wallet>
import 'reflect-metadata';
import { NestFactory } from '@nestjs/core';

const [snippet, id] = process.argv.slice(2);
const { AppModule, WalletsService } = await import(`./${snippet}.js`);
const app = await NestFactory.createApplicationContext(AppModule, { logger: ['error'] });
await Promise.all(Array.from({ length: 5 }, () => app.get(WalletsService).deposit(Number(id), 1)));
await app.close();
// To stay short, the snippets do not close their pools.
process.exit();
