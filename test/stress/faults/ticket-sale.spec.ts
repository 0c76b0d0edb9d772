import { execFile } from 'node:child_process';
import { delimiter, dirname } from 'node:path';
import { promisify } from 'node:util';
import { it } from '@jest/globals';
import { requireProgram } from '../../../tools/requirements.mjs';
import { ROOT } from '../../support/repository/source.js';

// The demo exits with an error if it oversells under a lock. .ci/run starts it with its default backend.
it.each(['redis', 'zookeeper', 'postgres', 'etcd', 'shared-memory'])('npm start passes on %s', async (backend) => {
  const env = { ...process.env, PATH: `${dirname(requireProgram('etcd'))}${delimiter}${process.env['PATH']}` };
  const args = ['tools/start.mjs', '--backend', backend, '--processes', '4'];
  await promisify(execFile)(process.execPath, args, { cwd: ROOT, env, timeout: 540_000 });
});
