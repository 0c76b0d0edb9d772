import type { DynamicModule, ModuleMetadata } from '@nestjs/common';
import { LockModule, type LockModuleOptions } from 'nestjs-locked';

/** Returns a root module with these classes and with locks in memory. */
export function createRootModule(metadata: ModuleMetadata = {}, options: LockModuleOptions = {}): DynamicModule {
  class AppModule {}
  return { module: AppModule, ...metadata, imports: [LockModule.forRoot({ drainMs: 20, ...options })] };
}
