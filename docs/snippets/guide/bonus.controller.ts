import { Controller, type ExecutionContext, Post, Req, UseInterceptors } from '@nestjs/common';
import { LockInterceptor } from 'nestjs-locked';
import { WalletsRepository } from './wallets.repository.js';

interface AuthenticatedRequest {
  user: { id: number };
}

function getWalletKey(context: ExecutionContext): string {
  const { user } = context.switchToHttp().getRequest<AuthenticatedRequest>();
  return `wallet:${user.id}`;
}

@Controller('bonus')
export class BonusController {
  constructor(private readonly repository: WalletsRepository) {}

  @Post()
  @UseInterceptors(LockInterceptor(getWalletKey))
  async collect(@Req() { user }: AuthenticatedRequest): Promise<number> {
    const balance = (await this.repository.getBalance(user.id)) + 1;
    await this.repository.setBalance(user.id, balance);
    return balance;
  }
}
