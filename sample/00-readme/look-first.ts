import { Injectable } from '@nestjs/common';
import { Locked } from 'nestjs-locked';

@Injectable()
export class Checkout {
  // #region look
  @Locked((cartId: string) => `cart:${cartId}`, { enforce: false, waitMs: 2_000 })
  async pay(cartId: string): Promise<string> {
    return `paid ${cartId}`; // runs at once, as without the decorator
  }
  // #endregion
}
