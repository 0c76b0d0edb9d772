import { BadGatewayException, Injectable } from '@nestjs/common';
import { ConfigService } from '@nestjs/config';
import { Locked } from 'nestjs-locked';

@Injectable()
export class QuotesService {
  constructor(private readonly config: ConfigService) {}

  @Locked('partner', { mode: { limit: 3 }, waitMs: 5_000 })
  async getPrice(symbol: string): Promise<number> {
    const url = `${this.config.getOrThrow<string>('PARTNER_URL')}/${symbol}`;
    // Without a timeout, a request that hangs would hold the lock indefinitely.
    const response = await fetch(url, { signal: AbortSignal.timeout(10_000) });
    if (!response.ok) throw new BadGatewayException(`Partner status: ${response.status}`);
    return Number(await response.text());
  }
}
