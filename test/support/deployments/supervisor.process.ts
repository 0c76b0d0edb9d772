// Starts a replica for each message, and notes its exit, as a process manager does.
import { fork } from 'node:child_process';
import cluster from 'node:cluster';
import { join } from 'node:path';
import { Journal } from './journal.js';
import type { Settings } from './settings.interface.js';

const args = process.argv.slice(2);
const settings: Settings = JSON.parse(args[0]!);
const journal = new Journal(settings.folder);
const exec = join(import.meta.dirname, 'replica.process.ts');

cluster.setupPrimary({ exec, args });
process.on('message', () => {
  const replica = settings.processes === 'node:cluster' ? cluster.fork().process : fork(exec, args);
  const pid = replica.pid!;
  replica.on('exit', (code, signal) => journal.append({ event: 'exited', pid, cause: String(signal ?? code) }));
  process.send!(pid);
});
