// oxlint-disable-next-line import/no-unassigned-import -- It sets up OpenTelemetry before any other code runs.
import './telemetry.js';
import { NestFactory } from '@nestjs/core';
import { AppModule } from './app.module.js';

const app = await NestFactory.create(AppModule);
app.enableShutdownHooks();
await app.listen(process.env.PORT ?? 3000, '127.0.0.1');
console.log(`ready at ${await app.getUrl()}`);
