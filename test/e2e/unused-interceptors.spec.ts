import { describe, expect, it } from '@jest/globals';
import { ApolloDriver, type ApolloDriverConfig } from '@nestjs/apollo';
import { Controller, Injectable, type ModuleMetadata, Post, Scope, UseInterceptors } from '@nestjs/common';
import { APP_INTERCEPTOR } from '@nestjs/core';
import { OnEvent } from '@nestjs/event-emitter';
import { GraphQLModule, Query, ResolveField, Resolver } from '@nestjs/graphql';
import { MessagePattern } from '@nestjs/microservices';
import { Cron } from '@nestjs/schedule';
import { SubscribeMessage, WebSocketGateway } from '@nestjs/websockets';
import { Locked, LockInterceptor, LockModule, LockService } from 'nestjs-locked';
import { LogCollector, startHttpApp } from '../support/applications/apps.js';

class WalletLock extends LockInterceptor('wallet') {}

/** Starts an application. `reported` contains the methods that its warnings name. */
async function start({ imports = [], ...metadata }: ModuleMetadata) {
  const log = new LogCollector();
  const send = await startHttpApp({ ...metadata, imports: [LockModule.forRoot(), ...imports] }, log);
  const lines = log.warnings.flatMap((warning) => warning.split('\n'));
  const reported = lines.flatMap((line) => (/LockInterceptor.*@Locked/.test(line) ? line.match(/\w+\.\w+/g) : []));
  return { send, reported };
}

describe('the warning about a LockInterceptor that Nest does not call', () => {
  @Injectable()
  class Wallets {
    @UseInterceptors(WalletLock)
    async deposit(): Promise<void> {}

    @UseInterceptors(LockInterceptor('wallet', { when: () => true }))
    async withdraw(): Promise<void> {}

    async getBalance(): Promise<void> {}
  }

  it.each([
    ['a class', Wallets],
    ['a factory', { provide: 'wallets', useFactory: () => new Wallets() }],
    ['a request-scoped class', { provide: 'wallets', useClass: Wallets, scope: Scope.REQUEST }],
  ])('names the methods of a service that is provided by %s', async (_how, provider) => {
    expect((await start({ providers: [provider] })).reported).toEqual(['Wallets.deposit', 'Wallets.withdraw']);
  });

  it('names the methods of a class that has the interceptor, but no handler', async () => {
    @UseInterceptors(WalletLock)
    class DepositProcessor {
      async process(): Promise<void> {}
    }
    expect((await start({ providers: [DepositProcessor] })).reported).toEqual(['DepositProcessor.process']);
  });

  it('names only those methods of controllers and gateways that are no handlers', async () => {
    @Controller()
    class Deposits {
      @Post()
      @UseInterceptors(WalletLock)
      async create(): Promise<void> {}

      @MessagePattern('paid')
      @UseInterceptors(WalletLock)
      async onPaid(): Promise<void> {}

      @Cron('0 3 * * *')
      @UseInterceptors(WalletLock)
      async settle(): Promise<void> {}
    }

    @WebSocketGateway()
    class Chat {
      @SubscribeMessage('tip')
      @UseInterceptors(WalletLock)
      async tip(): Promise<void> {}

      @UseInterceptors(WalletLock)
      async handleConnection(): Promise<void> {}
    }
    const { reported } = await start({ controllers: [Deposits], providers: [Chat] });
    expect(reported).toEqual(['Deposits.settle', 'Chat.handleConnection']);
  });

  it('names the listeners and jobs in a locked controller, unless they have @Locked', async () => {
    @Controller()
    @UseInterceptors(WalletLock)
    class Deposits {
      @Post()
      async create(): Promise<void> {}

      async helper(): Promise<void> {}

      @OnEvent('paid')
      async onPaid(): Promise<void> {}

      @Cron('0 3 * * *')
      async settle(): Promise<void> {}

      @OnEvent('refunded')
      @Locked('wallet')
      async onRefunded(): Promise<void> {}
    }
    expect((await start({ controllers: [Deposits] })).reported).toEqual(['Deposits.onPaid', 'Deposits.settle']);
  });

  it('is not logged for a global interceptor', async () => {
    class Listener {
      @OnEvent('paid')
      async onPaid(): Promise<void> {}
    }
    const providers = [Listener, { provide: APP_INTERCEPTOR, useClass: WalletLock }];
    expect((await start({ providers })).reported).toEqual([]);
  });

  describe.each(['method', 'class'])('on the %s of a field resolver', (owner) => {
    const at = (place: string) => UseInterceptors(...(place === owner ? [WalletLock] : []));

    @Resolver('Wallet')
    @at('class')
    class WalletResolver {
      @Query()
      @at('method')
      wallet(): object {
        return {};
      }

      @ResolveField()
      @at('method')
      isLocked(): boolean {
        return LockService.current()?.held === true;
      }
    }

    it.each([
      ['guards', false, ['WalletResolver.isLocked']],
      ['interceptors', true, []],
    ] as const)('is logged only if the field runs without the lock (%s)', async (enhancer, isLocked, expected) => {
      const graphql = GraphQLModule.forRootAsync<ApolloDriverConfig>({
        driver: ApolloDriver,
        useFactory: () => ({
          typeDefs: 'type Query { wallet: Wallet } type Wallet { isLocked: Boolean }',
          fieldResolverEnhancers: [enhancer],
        }),
      });
      const { send, reported } = await start({ imports: [graphql], providers: [WalletResolver] });
      const body = JSON.stringify({ query: '{ wallet { isLocked } }' });
      const response = await send('/graphql', {
        method: 'POST',
        headers: { 'content-type': 'application/json' },
        body,
      });
      expect([await response.json(), reported]).toEqual([{ data: { wallet: { isLocked } } }, expected]);
    });
  });
});
