// Starts the application of a snippet of the documentation, sends five deposits of 1 at once, and prints the responses.
//
//   node run-snippet.mjs <snippet> <id of the wallet>
import 'reflect-metadata';
import { NestFactory } from '@nestjs/core';

const [snippet, id] = process.argv.slice(2);
const { AppModule } = await import(`./projects/${snippet}/src/app.module.js`);
const app = await NestFactory.create(AppModule, { logger: ['error'], forceCloseConnections: true });
await app.listen(0, '127.0.0.1');
const url = `${await app.getUrl()}/wallets/${id}/deposits`;
const deposit = async () => (await fetch(url, { method: 'POST', body: new URLSearchParams({ amount: '1' }) })).text();
const balances = await Promise.all(Array.from({ length: 5 }, deposit));
console.log(balances.toSorted().join(' '));
await app.close();
