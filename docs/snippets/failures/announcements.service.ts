import { Injectable } from '@nestjs/common';
import { LockService } from 'nestjs-locked';

@Injectable()
export class AnnouncementsService {
  constructor(private readonly locks: LockService) {}

  async announce(url: string): Promise<number> {
    return this.locks.run('announcement', async (lock) => {
      const response = await fetch(url, { method: 'POST', signal: lock.signal });
      return response.status;
    });
  }
}
