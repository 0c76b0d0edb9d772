import { setTimeout } from 'node:timers/promises';
import { Injectable } from '@nestjs/common';
import { Locked } from 'nestjs-locked';

@Injectable()
export class StatementsService {
  @Locked((id: number) => `statement:${id}`, { onBusy: 'skip' })
  async generate(id: number): Promise<string | undefined> {
    await setTimeout(500); // Stands for slow work.
    return `The statement of wallet ${id} is ready`;
  }
}
