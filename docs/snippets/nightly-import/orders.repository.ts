import { Injectable, Logger } from '@nestjs/common';

@Injectable()
export class OrdersRepository {
  private readonly logger = new Logger(OrdersRepository.name);

  async replaceDay(day: string) {
    this.logger.log(`Replacing the orders of ${day}`);
  }
}
