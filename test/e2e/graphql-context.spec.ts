import { expect, it } from '@jest/globals';
import { ApolloDriver } from '@nestjs/apollo';
import { type CallHandler, type ExecutionContext, type NestInterceptor, UseInterceptors } from '@nestjs/common';
import { GqlExecutionContext, GraphQLModule, Query, Resolver } from '@nestjs/graphql';
import { Subject, takeUntil } from 'rxjs';
import { LockInterceptor, LockModule, LockService } from 'nestjs-locked';
import { CriticalSection, getQueueCounts, held, startHttpApp, until } from '../support/applications/apps.js';

it('an abandoned resolver keeps the lock of a subclass that replaces both the context and the handler', async () => {
  const work = new CriticalSection();
  const timeouts = new Subject<void>();
  const inner: NestInterceptor = { intercept: (_context, next) => next.handle().pipe(takeUntil(timeouts)) };

  class WalletLock extends LockInterceptor('wallet') {
    override intercept(context: ExecutionContext, next: CallHandler) {
      return super.intercept(GqlExecutionContext.create(context), { handle: () => next.handle() });
    }
  }

  @Resolver()
  class Wallets {
    @Query()
    @UseInterceptors(WalletLock, inner)
    balance(): Promise<void> {
      return work.run();
    }
  }
  const graphql = GraphQLModule.forRoot({ driver: ApolloDriver, typeDefs: 'type Query { balance: Int }' });
  const send = await startHttpApp({ imports: [LockModule.forRoot(), graphql], providers: [Wallets] });
  const headers = { 'content-type': 'application/json' };
  const response = send('/graphql', { method: 'POST', headers, body: '{ "query": "{ balance }" }' });
  await until(() => work.activeCount === 1);
  timeouts.next();
  await response;
  const queue = await getQueueCounts(send.app.get(LockService), 'wallet');
  work.open();
  expect(queue).toEqual(held);
});
