import { Injectable } from '@nestjs/common';
import { ConfigService } from '@nestjs/config';
import { RefreshTokensRepository } from './refresh-tokens.repository.js';
import { SingleFlightService } from './single-flight.service.js';

interface TokenResponse {
  access_token: string;
  expires_in?: number;
  refresh_token?: string;
}

@Injectable()
export class TokensService {
  constructor(
    private readonly singleFlight: SingleFlightService,
    private readonly refreshTokens: RefreshTokensRepository,
    private readonly config: ConfigService,
  ) {}

  getAccessToken(accountId: number): Promise<string> {
    return this.singleFlight.get(`access-token:${accountId}`, async (signal) => {
      const body = new URLSearchParams({
        grant_type: 'refresh_token',
        refresh_token: await this.refreshTokens.find(accountId),
        client_id: this.config.getOrThrow<string>('OAUTH_CLIENT_ID'),
        client_secret: this.config.getOrThrow<string>('OAUTH_CLIENT_SECRET'),
      });
      const url = this.config.getOrThrow<string>('OAUTH_TOKEN_URL');
      const response = await fetch(url, { method: 'POST', body, signal });
      if (!response.ok) throw new Error(`Status ${response.status}`);

      const tokens = (await response.json()) as TokenResponse;
      if (tokens.refresh_token) await this.refreshTokens.save(accountId, tokens.refresh_token);
      // Cache the access token for 90% of its lifetime. Not every server sends the lifetime.
      const lifetimeMs = (tokens.expires_in ?? 60) * 1000;
      return { value: tokens.access_token, ttlMs: Math.floor(lifetimeMs * 0.9) };
    });
  }
}
