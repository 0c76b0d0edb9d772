import { CasBackend } from 'nestjs-locked/backend';
import { runConformanceProcess } from 'nestjs-locked/conformance';
import { FolderStore } from './folder.store.js';

const [folder = 'locks'] = process.argv.slice(2);

await runConformanceProcess(new CasBackend({ store: new FolderStore(folder) }));
