export const REDIS_URL = process.env.REDIS_URL ?? 'redis://localhost:6379';

/** Keeps the queue, the locks and the hashes of this sample apart from those of other applications on that server. */
export const REDIS_PREFIX = 'nestjs-locked-sample';
