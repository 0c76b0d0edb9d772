import { execFile } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { expect, it } from '@jest/globals';
import { startRedisServer } from '../support/redis-server.js';
import { ROOT } from '../support/source.js';

it('npm run bench -- --redis measures that server, and writes a complete page', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'nestjs-locked-bench-'));
  const page = join(folder, 'page.md');
  const redis = await startRedisServer({ config: { requirepass: 'secret' } });
  try {
    const url = redis.url.replace('//', '//:secret@');
    const args = [join(ROOT, 'bench/run.mjs'), '--quick', '--only', 'busy-key', '--redis', url, '--out', page];
    const { stdout } = await promisify(execFile)(process.execPath, args);
    const written = readFileSync(page, 'utf8');
    expect(written).not.toMatch(/NaN|undefined|Infinity|\[object|secret/);
    expect(stdout).toMatch(/^\| nestjs-locked +\| \d/m);
    // With a lock by hand, each section needs at least two commands.
    expect(Number(/^\| by hand +\|[^|]+\| ([\d.]+)/m.exec(written)?.[1])).toBeGreaterThanOrEqual(2);
  } finally {
    await redis.stop();
    rmSync(folder, { recursive: true });
  }
});
