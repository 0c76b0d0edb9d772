import { Injectable, NotFoundException } from '@nestjs/common';

@Injectable()
export class RefreshTokensRepository {
  private readonly tokens = new Map<string, string>();

  async find(accountId: string): Promise<string> {
    const token = this.tokens.get(accountId);
    if (token === undefined)
      throw new NotFoundException(`Account ${accountId} is not connected`);
    return token;
  }

  async save(accountId: string, token: string): Promise<void> {
    this.tokens.set(accountId, token);
  }
}
