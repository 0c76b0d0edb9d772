/** The specs in the folders of "npm test" that take too long for it. "npm run test:integration" runs them. */
export const SLOW_SPECS = [
  'integration/postgres/conformance.spec.ts',
  'integration/postgres/postgres-schema.spec.ts',
  'integration/postgres/postgres-store.spec.ts',
  'integration/redis/graceful-shutdown.spec.ts',
  'integration/redis/standalone-script-recipe.spec.ts',
  'integration/zookeeper/conformance.spec.ts',
];
