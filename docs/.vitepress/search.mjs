import { existsSync } from 'node:fs';
import { join } from 'node:path';

/**
 * The words that readers type, for the page that answers. They count more than a heading or the text, so a page stays
 * the first result when its sentences change. Leave out words that fit many pages, such as "lock" or "run".
 */
const TOPICS = {
  'backends/mongodb': 'mongodb mongo mongoose',
  'backends/postgres': 'postgres postgresql',
  'backends/redis': 'upstash',
  failures: 'crash fencing fallback',
  faq: 'lambda serverless',
  'going-to-production': 'production checklist sigterm kubernetes pool pm2 docker onModuleDestroy',
  guide: 'deadlock',
  'leader-election': 'leader election',
  locking: 'mutex semaphore throttle timeout ttl tryLock unlock',
  'migration/': 'migration setnx advisory',
  observability: 'sentry',
  'recipes/book-a-room': 'double booking oversell inventory',
  'recipes/charge-once': 'idempotency idempotent payment',
  'recipes/run-migrations': 'migrations boot startup',
  'recipes/single-flight': 'cache stampede refresh oauth',
  'recipes/stream-an-answer': 'sse llm chat',
  'recipes/webhooks': 'webhook duplicate deduplicate',
  reservations: 'reservation reserve cooldown debounce',
  'task-scheduling': 'cron scheduler',
  transactions: 'typeorm prisma drizzle kysely knex mikroorm sequelize transactional',
  versions: 'semver',
};

for (const page of Object.keys(TOPICS)) {
  const file = `../${page.replace(/\/$/, '/README')}.md`;
  if (!existsSync(join(import.meta.dirname, file))) throw new Error(`TOPICS names a missing page: ${page}`);
}

/** The pages for contributors and the lists of pages would hide the pages that answer. */
const UNLISTED = /^(adr\/|contributing\/|README\.md|index\.md)/;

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
          // The address begins with the base path of the site.
          const [path] = section.id.split(/\.html|#/);
          const page = Object.keys(TOPICS).find((name) => path.endsWith(`/${name}`));
          return page !== undefined && section.titles.length === 0 ? TOPICS[page] : '';
        },
      },
      searchOptions: { boost: { topics: 50, title: 4, text: 2, titles: 1 } },
    },
  },
};
