import { BadRequestException } from '@nestjs/common';
import { Args, Int, Mutation, Parent, Query, ResolveField, Resolver } from '@nestjs/graphql';
import { Locked } from 'nestjs-locked';
import { Auction, AuctionsRepository } from './auctions.repository.js';
import { ExpertService } from './expert.service.js';

@Resolver(() => Auction)
export class AuctionsResolver {
  /** Stands for a cache. With several replicas, they must share it, as they share the locks. */
  private readonly estimates = new Map<number, number>();

  constructor(
    private readonly auctions: AuctionsRepository,
    private readonly expert: ExpertService,
  ) {}

  @Query(() => Auction)
  auction(@Args('id', { type: () => Int }) id: number): Promise<Auction> {
    return this.auctions.read(id);
  }

  /** Raises the price. No bid is lost if several come at the same time. */
  @Mutation(() => Auction)
  @Locked((id: number) => `auction:${id}`)
  async bid(
    @Args('id', { type: () => Int }) id: number,
    @Args('more', { type: () => Int }) more: number,
  ): Promise<Auction> {
    if (more <= 0) throw new BadRequestException('A bid must raise the price');
    const { price, bids } = await this.auctions.read(id);
    const raised = new Auction(id, price + more, bids + 1);
    await this.auctions.write(raised);
    return raised;
  }

  /**
   * Returns the estimate of the expert. The first caller asks the expert, and the others wait and get the same answer.
   */
  @ResolveField(() => Int)
  @Locked((auction: Auction) => `estimate:${auction.id}`)
  async estimate(@Parent() { id }: Auction): Promise<number> {
    const estimate = this.estimates.get(id) ?? (await this.expert.estimate(id));
    this.estimates.set(id, estimate);
    return estimate;
  }

  @Query(() => Int)
  questionsToExpert(): number {
    return this.expert.questions;
  }
}
