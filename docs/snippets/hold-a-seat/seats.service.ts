import {
  ConflictException,
  GoneException,
  HttpException,
  HttpStatus,
  Injectable,
} from '@nestjs/common';
import { Locked, LockNotAcquiredError, LockService } from 'nestjs-locked';
import { fence } from 'nestjs-locked/transactions';
import { DataSource, type EntityManager, In } from 'typeorm';
import { Ticket } from './ticket.entity.js';
import { Wallet } from './wallet.entity.js';

const PRICE = 30;

@Injectable()
export class SeatsService {
  constructor(
    private readonly lockService: LockService,
    private readonly dataSource: DataSource,
  ) {}

  @Locked((userId: string) => `cart:${userId}`)
  async hold(userId: string, seats: string[]) {
    const keys = seats.map((seat) => `seat:${seat}`);
    const result = await this.lockService.reserve(keys, { owner: userId, ttlMs: 10 * 60_000 });
    if (!result.reserved) {
      const seat = seats[keys.indexOf(result.key)];
      throw new ConflictException({ seat, heldUntil: result.holder.expiresAt });
    }

    const sold = await this.dataSource.manager.findOneBy(Ticket, { seat: In(seats) });
    if (sold) {
      // Release only the seats that this request has added to the cart.
      if (result.created.length > 0) await this.lockService.releaseReservation(result.created);
      throw new GoneException(`Seat ${sold.seat} is sold`);
    }
    return result.reservations.map(({ expiresAt }, i) => ({ seat: seats[i], expiresAt }));
  }

  async checkOut(userId: string, seats: string[]) {
    const cart = seats.map((seat) => ({ key: `seat:${seat}`, owner: userId }));
    const options = { additionalKeys: `wallet:${userId}`, waitMs: 20_000 };
    try {
      await this.lockService.runWithReservation(cart, options, () =>
        this.dataSource.transaction(async (manager) => {
          await fence(manager);
          if (!(await this.hasBought(manager, userId, seats)))
            await this.sell(manager, userId, seats);
        }),
      );
      await this.lockService.releaseReservation(cart);
    } catch (error) {
      // An earlier click may have bought the seats, and released their reservations.
      const hasEnded = error instanceof LockNotAcquiredError && error.reason === 'not-reserved';
      if (!hasEnded || !(await this.hasBought(this.dataSource.manager, userId, seats)))
        throw error;
    }
    return { seats, total: seats.length * PRICE };
  }

  private async hasBought(manager: EntityManager, userId: string, seats: string[]) {
    return (await manager.countBy(Ticket, { seat: In(seats), userId })) === seats.length;
  }

  private async sell(manager: EntityManager, userId: string, seats: string[]) {
    const sold = await manager.findOneBy(Ticket, { seat: In(seats) });
    if (sold) throw new GoneException(`Seat ${sold.seat} is sold`);

    const wallet = await manager.findOneBy(Wallet, { userId });
    const balance = (wallet?.balance ?? 0) - seats.length * PRICE;
    if (balance < 0)
      throw new HttpException('The balance is too low', HttpStatus.PAYMENT_REQUIRED);

    await manager.insert(
      Ticket,
      seats.map((seat) => ({ seat, userId })),
    );
    await manager.update(Wallet, { userId }, { balance });
  }
}
