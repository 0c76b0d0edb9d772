import { Module } from '@nestjs/common';
import { LockModule } from 'nestjs-locked';
// #region telemetry
import { LockTelemetryModule } from 'nestjs-locked/opentelemetry';

@Module({ imports: [LockModule.forRoot(), LockTelemetryModule.forRoot()] })
export class ObservedModule {}
// #endregion

// #region health
import { Controller, Get } from '@nestjs/common';
import { HealthCheck, type HealthCheckResult, HealthCheckService, TerminusModule } from '@nestjs/terminus';
import { LockHealthIndicator } from 'nestjs-locked/terminus';

@Controller('health')
export class HealthController {
  constructor(
    private readonly health: HealthCheckService,
    private readonly locks: LockHealthIndicator,
  ) {}

  @Get()
  @HealthCheck()
  check(): Promise<HealthCheckResult> {
    return this.health.check([() => this.locks.pingCheck('locks', { timeoutMs: 500 })]);
  }
}

@Module({ imports: [TerminusModule], controllers: [HealthController], providers: [LockHealthIndicator] })
export class HealthModule {}
// #endregion
