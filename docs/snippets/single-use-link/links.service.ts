import { createHash, randomBytes } from 'node:crypto';
import { GoneException, Injectable } from '@nestjs/common';
import { Pool } from 'pg';

export const hashToken = (token: string) => createHash('sha256').update(token).digest('hex');

@Injectable()
export class LinksService {
  constructor(private readonly pool: Pool) {}

  async create(userId: string): Promise<string> {
    const token = randomBytes(32).toString('base64url');
    await this.pool.query(
      `INSERT INTO link (token_hash, user_id, expires_at)
       VALUES ($1, $2, now() + interval '1 hour')`,
      [hashToken(token), userId],
    );
    return token;
  }

  async use(token: string): Promise<{ userId: string }> {
    const { rows } = await this.pool.query<{ userId: string }>(
      `UPDATE link SET used_at = now()
       WHERE token_hash = $1 AND used_at IS NULL AND expires_at > now()
       RETURNING user_id AS "userId"`,
      [hashToken(token)],
    );
    const [link] = rows;
    if (!link) throw new GoneException('This link is no longer valid');
    return link;
  }
}
