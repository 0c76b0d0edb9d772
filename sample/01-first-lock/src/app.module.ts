import { Module } from '@nestjs/common';
import { LockModule } from 'nestjs-locked';
import { CouponsController } from './coupons.controller.js';
import { CouponsService } from './coupons.service.js';

@Module({
  imports: [LockModule.forRoot()],
  controllers: [CouponsController],
  providers: [CouponsService],
})
export class AppModule {}
