// Is bundled without the optional packages cron and mongodb, and prints what each feature then does.
import 'reflect-metadata';
import { Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { JobScheduler, LockModule, LockService } from 'nestjs-locked';
import { MongoBackend } from 'nestjs-locked/mongodb';

class AppModule {}

const getMessage = (error) => error.message;

async function main() {
  Module({ imports: [LockModule.forRoot()] })(AppModule);
  const app = await NestFactory.createApplicationContext(AppModule, { logger: false });
  const lock = await app.get(LockService).run('key', () => 'works');
  const job = await app
    .get(JobScheduler)
    .set('job', { cron: '* * * * *' }, () => undefined)
    .catch(getMessage);
  const mongodb = await new MongoBackend({ url: 'mongodb://127.0.0.1:1/shop' }).inspect('key').catch(getMessage);
  await app.close();
  console.log(JSON.stringify({ lock, job, mongodb }));
}

void main();
