import { existsSync } from 'node:fs';
import { join } from 'node:path';

/**
 * The words that readers type, for the page that answers. They count more than a heading or the text, so a page stays
 * the first result when its sentences change. Leave out words that fit many pages, such as "lock" or "run".
 */
const TOPICS = {
  'backends/mongodb': 'mongodb mongo',
  'backends/postgres': 'postgres postgresql',
  failures: 'crash fencing',
  'going-to-production': 'production checklist',
  'graceful-shutdown': 'sigterm kubernetes',
  'leader-election': 'leader election',
  'lock-modes': 'semaphore throttle',
  locking: 'deadlock mutex',
  'migration/index': 'migration',
  'orms/drizzle': 'drizzle',
  'orms/mongoose': 'mongoose',
  'orms/prisma': 'prisma',
  'recipes/book-a-room': 'double booking',
  'recipes/charge-once': 'idempotency idempotent payment duplicate',
  'recipes/cool-down': 'cooldown debounce',
  'recipes/last-seat': 'oversell inventory',
  'recipes/run-migrations': 'boot startup',
  'recipes/single-flight': 'cache stampede refresh oauth',
  reservations: 'reservation reserve',
  'task-scheduling': 'cron scheduler',
  transactions: 'typeorm',
  versions: 'semver',
  waiting: 'timeout ttl',
};

for (const page of Object.keys(TOPICS)) {
  const file = `../${page.replace(/index$/, 'README')}.md`;
  if (!existsSync(join(import.meta.dirname, file))) throw new Error(`TOPICS names a missing page: ${page}`);
}

/** The decisions and the lists of pages would hide the pages that answer. */
const UNLISTED = /^(adr\/|README\.md|index\.md)/;

/** The options of the search, which runs in the browser. */
export const search = {
  provider: 'local',
  options: {
    _render: (text, env, markdown) => (UNLISTED.test(env.relativePath) ? '' : markdown.render(text, env)),
    miniSearch: {
      options: {
        fields: ['title', 'titles', 'text', 'topics'],
        // Only the build calls this function. The first section of a page has no titles above it.
        extractField: (section, field) => {
          if (field !== 'topics') return section[field];
          return section.titles.length === 0 ? (TOPICS[section.id.slice(1).split('.html')[0]] ?? '') : '';
        },
      },
      searchOptions: { boost: { topics: 50, title: 4, text: 2, titles: 1 } },
    },
  },
};
