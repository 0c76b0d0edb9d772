import { type ModuleMetadata, type Provider } from '@nestjs/common';
import { Test, type TestingModule } from '@nestjs/testing';
import { LockModule } from 'nestjs-locked';
import { type AppContext } from '../variant.js';
import { Workload } from '../workload.js';

/** Compiles the modules of an application with locks and a workload, without mocks. */
export function compileApp(
  { workload, log, locks = {} }: AppContext,
  metadata: ModuleMetadata,
): Promise<TestingModule> {
  const providers: Provider[] = [...(metadata.providers ?? []), { provide: Workload, useValue: workload }];
  const imports = [LockModule.forRoot(locks), ...(metadata.imports ?? [])];
  return Test.createTestingModule({ ...metadata, imports, providers })
    .setLogger(log)
    .compile();
}

/** Returns the outcome of a call: its value or its error. */
export async function captureOutcome(call: () => unknown): Promise<unknown> {
  try {
    return { value: await call() };
  } catch (error) {
    return { error };
  }
}
