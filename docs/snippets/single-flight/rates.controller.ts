import { Controller, Get } from '@nestjs/common';
import { ConfigService } from '@nestjs/config';
import { SingleFlightService } from './single-flight.service.js';

@Controller('rates')
export class RatesController {
  constructor(
    private readonly singleFlight: SingleFlightService,
    private readonly config: ConfigService,
  ) {}

  @Get()
  findAll() {
    return this.singleFlight.get('rates', async (signal) => {
      const response = await fetch(this.config.getOrThrow<string>('RATES_URL'), { signal });
      if (!response.ok) throw new Error(`Status ${response.status}`);
      return { value: await response.json(), ttlMs: 60_000 };
    });
  }
}
