import { Test } from '@nestjs/testing';
import { LOCK_MODULE_OPTIONS } from 'nestjs-locked';
import { TestingBackend } from 'nestjs-locked/testing';
import { AppModule } from './app.module.js';

it('responds with 423 while the wallet is locked', async () => {
  const backend = new TestingBackend();
  const moduleRef = await Test.createTestingModule({ imports: [AppModule] })
    .overrideProvider(LOCK_MODULE_OPTIONS)
    .useValue({ backend, waitMs: 0 })
    .compile();
  const app = moduleRef.createNestApplication();
  await app.listen(0, '127.0.0.1');
  const url = `${await app.getUrl()}/wallets/7/deposit/5`;

  const lock = await backend.hold('wallet:7');
  expect((await fetch(url, { method: 'POST' })).status).toBe(423);

  await lock.release();
  expect((await fetch(url, { method: 'POST' })).status).toBe(201);
  await app.close();
});
