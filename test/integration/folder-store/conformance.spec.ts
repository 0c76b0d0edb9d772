import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll } from '@jest/globals';
import { describeFolderStore } from '../../../docs/snippets/folder-store/conformance.js';
import { TYPESCRIPT_OPTIONS } from '../../support/conformance-process-args.js';

// Runs the example of docs/backends/custom.md in one mode only, because the cases wait for leases in real time.
const folder = mkdtempSync(join(tmpdir(), 'nestjs-locked-folder-'));
afterAll(() => rmSync(folder, { recursive: true, force: true }));

const script = join(import.meta.dirname, '../../../docs/snippets/folder-store/conformance.process.ts');
describeFolderStore(folder, [...TYPESCRIPT_OPTIONS, script], /^(?!.*\[limit)/);
