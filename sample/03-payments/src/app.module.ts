import { Module } from '@nestjs/common';
import { LockModule } from 'nestjs-locked';
import { PaymentProviderService } from './payment-provider.service.js';
import { PaymentsController } from './payments.controller.js';
import { PaymentsRepository } from './payments.repository.js';
import { PaymentsService } from './payments.service.js';

@Module({
  imports: [LockModule.forRoot()],
  controllers: [PaymentsController],
  providers: [PaymentsService, PaymentsRepository, PaymentProviderService],
})
export class AppModule {}
