import { NestFactory } from '@nestjs/core';
import { LockService } from 'nestjs-locked';
import { DataSource } from 'typeorm';
import { AppModule } from './app.module.js';

async function bootstrap() {
  const app = await NestFactory.create(AppModule);

  const lockService = app.get(LockService);
  await lockService.run('migrations', { waitMs: 10 * 60_000 }, async () => {
    await app.get(DataSource).runMigrations({ transaction: 'all' });
  });

  app.enableShutdownHooks();
  await app.listen(process.env.PORT ?? 3000);
}
void bootstrap();
