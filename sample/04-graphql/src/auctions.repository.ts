import { setTimeout as sleep } from 'node:timers/promises';
import { Injectable, NotFoundException } from '@nestjs/common';
import { Field, Int, ObjectType } from '@nestjs/graphql';

@ObjectType()
export class Auction {
  @Field(() => Int)
  readonly id: number;
  @Field(() => Int)
  readonly price: number;
  @Field(() => Int)
  readonly bids: number;

  constructor(id: number, price: number, bids: number) {
    [this.id, this.price, this.bids] = [id, price, bids];
  }
}

/** Stands for a table of your database. A read and a write take a round trip each. */
@Injectable()
export class AuctionsRepository {
  private readonly rows = new Map([[7, new Auction(7, 100, 0)]]);

  async read(id: number): Promise<Auction> {
    await sleep(20);
    const auction = this.rows.get(id);
    if (auction === undefined) throw new NotFoundException(`There is no auction ${id}`);
    return auction;
  }

  async write(auction: Auction): Promise<void> {
    await sleep(20);
    this.rows.set(auction.id, auction);
  }
}
