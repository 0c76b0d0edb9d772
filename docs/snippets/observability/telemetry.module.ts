import { Module } from '@nestjs/common';
import { LockTelemetryModule } from 'nestjs-locked/opentelemetry';

@Module({
  imports: [LockTelemetryModule.forRoot()],
})
export class TelemetryModule {}
