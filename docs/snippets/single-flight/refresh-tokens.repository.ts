import { Injectable, NotFoundException } from '@nestjs/common';

@Injectable()
export class RefreshTokensRepository {
  private readonly tokens = new Map<number, string>();

  async find(accountId: number): Promise<string> {
    const token = this.tokens.get(accountId);
    if (token === undefined)
      throw new NotFoundException(`Account ${accountId} is not connected`);
    return token;
  }

  async save(accountId: number, token: string): Promise<void> {
    this.tokens.set(accountId, token);
  }
}
