import { ApolloDriver, type ApolloDriverConfig } from '@nestjs/apollo';
import { Module } from '@nestjs/common';
import { GraphQLModule } from '@nestjs/graphql';
import { LockModule } from 'nestjs-locked';
import { AuctionsRepository } from './auctions.repository.js';
import { AuctionsResolver } from './auctions.resolver.js';
import { ExpertService } from './expert.service.js';

@Module({
  imports: [
    GraphQLModule.forRoot<ApolloDriverConfig>({ driver: ApolloDriver, autoSchemaFile: true }),
    LockModule.forRoot(),
  ],
  providers: [AuctionsRepository, AuctionsResolver, ExpertService],
})
export class AppModule {}
