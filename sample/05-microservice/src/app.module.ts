import { Module } from '@nestjs/common';
import { LockModule } from 'nestjs-locked';
import { StockController } from './stock.controller.js';
import { StockRepository } from './stock.repository.js';

@Module({
  imports: [LockModule.forRoot()],
  controllers: [StockController],
  providers: [StockRepository],
})
export class AppModule {}
