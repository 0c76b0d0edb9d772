import { expect, it } from '@jest/globals';
import { OrderController } from './order.controller.js';
import { Orders } from './orders.js';
// #region test
import { Test } from '@nestjs/testing';
import { LockModule, LockNotAcquiredError } from 'nestjs-locked';
import { TestingBackend } from 'nestjs-locked/testing';

it('does not ship an order twice at a time', async () => {
  const backend = new TestingBackend();
  const imports = [LockModule.forRoot({ backend, waitMs: 0 })];
  const module = await Test.createTestingModule({
    imports,
    controllers: [OrderController],
    providers: [Orders],
  }).compile();

  await backend.hold('order:7'); // as if another replica held the lock
  await expect(module.get(OrderController).ship('7')).rejects.toThrow(LockNotAcquiredError);
});
// #endregion
