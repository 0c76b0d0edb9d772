import { randomBytes } from 'node:crypto';
import { BadGatewayException, GoneException, Injectable } from '@nestjs/common';
import { ConfigService } from '@nestjs/config';
import { Locked } from 'nestjs-locked';
import { Pool } from 'pg';
import { hashToken } from './links.service.js';

@Injectable()
export class GiftsService {
  constructor(
    private readonly pool: Pool,
    private readonly config: ConfigService,
  ) {}

  async create(userId: string): Promise<string> {
    const token = randomBytes(32).toString('base64url');
    await this.pool.query(
      `INSERT INTO gift_link (token_hash, user_id, expires_at)
       VALUES ($1, $2, now() + interval '30 days')`,
      [hashToken(token), userId],
    );
    return token;
  }

  @Locked((token: string) => `gift:${hashToken(token)}`)
  async redeem(token: string): Promise<void> {
    const hash = hashToken(token);
    const { rows } = await this.pool.query<{ userId: string }>(
      `SELECT user_id AS "userId" FROM gift_link
       WHERE token_hash = $1 AND used_at IS NULL AND expires_at > now()`,
      [hash],
    );
    const [link] = rows;
    if (!link) throw new GoneException('This link is no longer valid');

    const response = await fetch(this.config.getOrThrow<string>('GIFTS_URL'), {
      method: 'POST',
      headers: { 'Content-Type': 'application/json', 'Idempotency-Key': hash },
      body: JSON.stringify(link),
      signal: AbortSignal.timeout(10_000),
    });
    if (!response.ok) throw new BadGatewayException('Ordering the gift failed. Try again.');

    await this.pool.query('UPDATE gift_link SET used_at = now() WHERE token_hash = $1', [hash]);
  }
}
