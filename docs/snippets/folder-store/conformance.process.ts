// #region process
import { CasBackend } from 'nestjs-locked/backend';
import { runConformanceProcess } from 'nestjs-locked/conformance';
import { FolderStore } from './folder.store.js';

await runConformanceProcess(new CasBackend({ store: new FolderStore(process.argv[2]!) }));
// #endregion
