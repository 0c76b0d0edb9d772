import { expect, it } from '@jest/globals';
import { Module } from '@nestjs/common';
import { LockModule, LockService } from 'nestjs-locked';
import { StuckLocksService } from '../../../docs/snippets/troubleshooting/stuck-locks.service.js';
import { withApplication } from '../../support/documentation.js';

@Module({ imports: [LockModule.forRoot()], providers: [StuckLocksService] })
class AppModule {}

it('docs/troubleshooting.md shows a service that passes a stuck lock to the next caller', async () => {
  await withApplication(AppModule, async (app) => {
    const locks = app.get(LockService);
    const stuck = await locks.acquire('order:7');
    await app.get(StuckLocksService).release('order:7');
    expect(await locks.run('order:7', () => stuck.held)).toBe(false);
  });
});
