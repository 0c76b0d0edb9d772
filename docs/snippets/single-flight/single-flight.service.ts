import {
  BadGatewayException,
  Injectable,
  Logger,
  type OnApplicationShutdown,
} from '@nestjs/common';
import { ConfigService } from '@nestjs/config';
import { Redis } from 'ioredis';
import { LockService } from 'nestjs-locked';

const TIMEOUT_MS = 5_000;
const FAILURE_TTL_MS = 10_000;

type Loader<T> = (signal: AbortSignal) => Promise<{ value: T; ttlMs: number }>;
type Outcome<T> = { ok: true; value: T } | { ok: false };

@Injectable()
export class SingleFlightService implements OnApplicationShutdown {
  private readonly logger = new Logger(SingleFlightService.name);
  private readonly redis: Redis;

  constructor(
    private readonly lockService: LockService,
    config: ConfigService,
  ) {
    this.redis = new Redis(config.get<string>('REDIS_URL', 'redis://localhost:6379'));
  }

  async get<T>(key: string, loader: Loader<T>): Promise<T> {
    let outcome = await this.read<T>(key);
    outcome ??= await this.lockService.run(`cache:${key}`, async () => {
      // Another caller may have stored an outcome while this caller waited for the lock.
      return (await this.read<T>(key)) ?? (await this.load(key, loader));
    });
    if (!outcome.ok) throw new BadGatewayException('The external service is unavailable');
    return outcome.value;
  }

  onApplicationShutdown() {
    this.redis.disconnect();
  }

  private async read<T>(key: string): Promise<Outcome<T> | undefined> {
    const json = await this.redis.get(`cache:${key}`);
    return json === null ? undefined : JSON.parse(json);
  }

  private async load<T>(key: string, loader: Loader<T>): Promise<Outcome<T>> {
    let outcome: Outcome<T> = { ok: false };
    let ttlMs = FAILURE_TTL_MS;
    try {
      const result = await loader(AbortSignal.timeout(TIMEOUT_MS));
      outcome = { ok: true, value: result.value };
      ttlMs = result.ttlMs;
    } catch (error) {
      this.logger.error(`Loading ${key} failed: ${String(error)}`);
    }
    // NX keeps an existing entry, so a caller whose lock has expired overwrites nothing.
    await this.redis.set(`cache:${key}`, JSON.stringify(outcome), 'PX', ttlMs, 'NX');
    return outcome;
  }
}
