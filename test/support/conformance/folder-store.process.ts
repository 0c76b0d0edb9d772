// The child process of the conformance suite for the example of docs/backends/custom.md. Its argument is the folder.
import { FolderStore } from '../../../docs/snippets/folder-store/folder.store.js';
import { CasBackend } from '../../../lib/entries/backend.js';
import { runConformanceProcess } from './run-conformance-process.js';

const [folder = 'locks'] = process.argv.slice(2);

await runConformanceProcess(new CasBackend({ store: new FolderStore(folder) }));
