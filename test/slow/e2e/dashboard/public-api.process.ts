// Runs outside of Jest, which cannot load `@nestjs/throttler`: a CommonJS package that requires ES modules.
import 'reflect-metadata';
import { Controller, Get, Module } from '@nestjs/common';
import { APP_GUARD, NestFactory } from '@nestjs/core';
import { DocumentBuilder, SwaggerModule } from '@nestjs/swagger';
import { ThrottlerGuard, ThrottlerModule } from '@nestjs/throttler';
import { LockDashboardModule } from '../../../../lib/entries/dashboard.js';
import { LockModule } from '../../../../lib/index.js';

@Controller('orders')
class OrdersController {
  @Get()
  list(): string[] {
    return [];
  }
}

const onceIn10Minutes = { ttl: 600_000, limit: 1 };

@Module({
  imports: [
    ThrottlerModule.forRoot([onceIn10Minutes, { name: 'burst', ...onceIn10Minutes }]),
    LockModule.forRoot(),
    LockDashboardModule.forRoot({ insecure: true }),
  ],
  controllers: [OrdersController],
  providers: [{ provide: APP_GUARD, useClass: ThrottlerGuard }],
})
class AppModule {}

const app = await NestFactory.create(AppModule, { logger: ['error'] });
const { paths } = SwaggerModule.createDocument(app, new DocumentBuilder().build());
await app.listen(0, '127.0.0.1');
const url = await app.getUrl();

async function fetchStatuses(path: string): Promise<number[]> {
  const statuses: number[] = [];
  while (statuses.length < 3) statuses.push((await fetch(`${url}/${path}`)).status);
  return statuses;
}

const statuses = { orders: await fetchStatuses('orders'), locks: await fetchStatuses('locks') };
console.log(JSON.stringify({ documented: Object.keys(paths), statuses }));
await app.close();
