import { type ModuleMetadata, type Provider } from '@nestjs/common';
import { Test, type TestingModule } from '@nestjs/testing';
import { LockModule } from 'nestjs-locked';
import { type Site } from '../cell.js';
import { Workshop } from '../workshop.js';

/** Compiles the modules of an application with locks and a workshop, without mocks. */
export function compile({ workshop, log, locks = {} }: Site, metadata: ModuleMetadata): Promise<TestingModule> {
  const providers: Provider[] = [...(metadata.providers ?? []), { provide: Workshop, useValue: workshop }];
  const imports = [LockModule.forRoot(locks), ...(metadata.imports ?? [])];
  return Test.createTestingModule({ ...metadata, imports, providers })
    .setLogger(log)
    .compile();
}

/** Returns the outcome of a call: its value or its error. */
export async function outcome(call: () => unknown): Promise<unknown> {
  try {
    return { value: await call() };
  } catch (error) {
    return { error };
  }
}
