import { CasBackend } from 'nestjs-locked/backend';
import { describeBackendConformance } from 'nestjs-locked/conformance';
import { FolderStore } from './folder.store.js';

export function describeFolderStore(folder: string, nodeArgs: string[], only = /./): void {
  const fixture = {
    name: 'folder',
    connect: () => new CasBackend({ store: new FolderStore(folder) }),
    getChildProcessArgs: () => [...nodeArgs, folder],
    maxHeldLocks: 200,
    maxSliceMs: 100,
    skip: [
      { test: /list/, reason: 'the store cannot list keys' },
      { test: /is notified/, reason: 'the store has no notifications' },
    ],
  };
  describeBackendConformance(fixture, { only });
}
