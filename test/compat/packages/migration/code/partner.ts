import { setTimeout as sleep } from 'node:timers/promises';
import { Injectable } from '@nestjs/common';
import { Redis } from 'ioredis';

/** A service that accepts two requests at a time, from all replicas together. */
@Injectable()
export class Partner {
  constructor(private readonly redis: Redis) {}

  /** Keeps the largest number of requests at a time in the sorted set `most`. */
  async request(): Promise<void> {
    await this.redis.zadd('most', 'GT', await this.redis.incr('requests'), 'requests');
    await sleep(2);
    await this.redis.decr('requests');
  }
}
