import type { TestingModuleBuilder } from '@nestjs/testing';
import { LOCK_MODULE_OPTIONS, LockService } from 'nestjs-locked';
import { NoopLockService } from 'nestjs-locked/testing';

export function withoutLocks(builder: TestingModuleBuilder): TestingModuleBuilder {
  return builder
    .overrideProvider(LOCK_MODULE_OPTIONS)
    .useValue({})
    .overrideProvider(LockService)
    .useValue(new NoopLockService());
}
