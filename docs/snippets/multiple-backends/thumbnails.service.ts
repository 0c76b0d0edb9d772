import { writeFile } from 'node:fs/promises';
import { resolve } from 'node:path';
import { Injectable } from '@nestjs/common';
import { InjectLockService, Locked, LockService } from 'nestjs-locked';

@Injectable()
export class ThumbnailsService {
  constructor(@InjectLockService('local') private readonly locks: LockService) {}

  @Locked((path: string) => `thumbnail:${resolve(path)}`, { service: 'local' })
  async save(path: string, image: Buffer): Promise<void> {
    await writeFile(path, image);
  }

  async isBeingSaved(path: string): Promise<boolean> {
    const { holders } = await this.locks.inspect(`thumbnail:${resolve(path)}`);
    return holders.length > 0;
  }
}
