import { GoneException, Injectable, type OnApplicationShutdown } from '@nestjs/common';
import { ConfigService } from '@nestjs/config';
import { Redis } from 'ioredis';

@Injectable()
export class SeatsRepository implements OnApplicationShutdown {
  private readonly redis: Redis;

  constructor(config: ConfigService) {
    this.redis = new Redis(config.get<string>('REDIS_URL', 'redis://localhost:6379'));
  }

  findBuyer(seat: string) {
    return this.redis.hget('sold', seat);
  }

  async sell(seat: string, cart: string) {
    // HSETNX keeps the first buyer, as a unique index does.
    await this.redis.hsetnx('sold', seat, cart);
    if ((await this.findBuyer(seat)) !== cart) throw new GoneException(`Seat ${seat} is sold`);
  }

  onApplicationShutdown() {
    this.redis.disconnect();
  }
}
