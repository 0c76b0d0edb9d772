import { join } from 'node:path';
import { expect, it } from '@jest/globals';
import { TestProcess } from '../../support/processes/test-process.js';
import { until } from '../../support/time/until.js';

// Version 3 of cron, which @nestjs/schedule 4 and 5 use, follows the local clock. Version 4 follows the name from Intl.
it.each([
  { cron: '3', TZ: 'Europe/Berlin', label: 'Europe/Berlin', hours: [11, 10] },
  { cron: '3', TZ: 'JST-9', label: 'UTC+09:00', hours: [3, 3] },
  { cron: '3', TZ: 'UTC+3', label: 'UTC-03:00', hours: [15, 15] },
  { cron: '3', TZ: '', label: 'UTC', hours: [12, 12] },
  { cron: '4', TZ: 'JST-9', label: 'UTC', hours: [12, 12] },
])('a job without a zone follows the clock of cron $cron with TZ="$TZ"', async ({ cron, TZ, label, hours }) => {
  const child = new TestProcess(join(import.meta.dirname, 'default-zone.process.ts'), [cron], { env: { TZ } });
  try {
    const line = await until('the process has printed its schedule', () => child.lines[0]);
    expect(line).toBe(JSON.stringify({ name: `0 12 * * * ${label}`, hours, agreesWithCron: true }));
  } finally {
    await child.stop();
  }
});
