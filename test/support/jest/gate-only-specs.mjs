// The specs in the folders of "npm test" that "npm run test:integration" runs instead.

/** The slowest specs that need no server. */
export const GATE_ONLY_CPU_SPECS = [
  'e2e/dashboard/public-api.spec.ts',
  'e2e/documentation/failures.spec.ts',
  'e2e/entry-points/entry-points.spec.ts',
  'unit/backends/cas/edits.spec.ts',
  'unit/backends/cas/polling.spec.ts',
  'unit/backends/cas/request-scheduler.spec.ts',
  'unit/backends/cas/reservations.spec.ts',
  'unit/backends/cas/semaphores.spec.ts',
  'unit/features/dashboard/evidence.spec.ts',
];

export const GATE_ONLY_SERVER_SPECS = [
  // These take too long.
  'integration/postgres/advisory-locks-migration.spec.ts',
  'integration/postgres/conformance.spec.ts',
  'integration/postgres/fence.spec.ts',
  'integration/postgres/postgres-connections.spec.ts',
  'integration/postgres/postgres-schema.spec.ts',
  'integration/postgres/postgres-store.spec.ts',
  'integration/postgres/rolled-back-tests.spec.ts',
  'integration/postgres/typeorm.spec.ts',
  'integration/postgres/webhooks-recipe.spec.ts',
  'integration/redis/closing.spec.ts',
  'integration/redis/configuration-errors.spec.ts',
  'integration/redis/consumer-shutdown.spec.ts',
  'integration/redis/durability.spec.ts',
  'integration/redis/entry-points.spec.ts',
  'integration/redis/graceful-shutdown.spec.ts',
  'integration/redis/key-from-input-recipe.spec.ts',
  'integration/redis/moved-endpoint.spec.ts',
  'integration/redis/nestjs-locks-migration.spec.ts',
  'integration/redis/one-job-per-customer-recipe.spec.ts',
  'integration/redis/quick-start.spec.ts',
  'integration/redis/set-nx-migration.spec.ts',
  'integration/redis/single-flight-recipe.spec.ts',
  'integration/redis/standalone-script-recipe.spec.ts',
  'integration/redis/stream-an-answer-recipe.spec.ts',
  'integration/zookeeper/conformance.spec.ts',
  'integration/zookeeper/foreign-clients.spec.ts',
  // This one needs OpenSSL.
  'integration/postgres/postgres-tls.spec.ts',
  // These expect that bytes have arrived on a loopback connection as soon as they are sent, as they have on Linux.
  'integration/postgres/statements.spec.ts',
  'integration/redis/locked-calls.spec.ts',
];
