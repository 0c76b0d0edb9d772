import { Injectable } from '@nestjs/common';

@Injectable()
export class InvoicesRepository {
  private readonly openIds = new Set([1, 2, 3]);

  async findOpenIds(): Promise<number[]> {
    return [...this.openIds];
  }

  async markExported(id: number): Promise<void> {
    this.openIds.delete(id);
  }
}
