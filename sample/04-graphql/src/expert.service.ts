import { setTimeout as sleep } from 'node:timers/promises';
import { Injectable } from '@nestjs/common';

/** An expert who is slow and charges for every question. */
@Injectable()
export class ExpertService {
  questions = 0;

  async estimate(id: number): Promise<number> {
    this.questions += 1;
    await sleep(50);
    return id * 100;
  }
}
