import { existsSync } from 'node:fs';
import { readFile, writeFile } from 'node:fs/promises';
import { setTimeout } from 'node:timers/promises';
import { Injectable } from '@nestjs/common';
import { LockService } from 'nestjs-locked';

@Injectable()
export class CountersService {
  constructor(private readonly locks: LockService) {}

  /** Adds 1 to a counter in a file, which stands for any storage that the replicas share. Resolves to the new value. */
  increment(id: number): Promise<number> {
    const file = `counter-${id}.txt`;
    return this.locks.run(`counter:${id}`, async (lock) => {
      const value = (existsSync(file) ? Number(await readFile(file, 'utf8')) : 0) + 1;
      // Stands for slow work between the read and the write.
      await setTimeout(500);
      // Throws if the lock was lost meanwhile, for example because the session with ZooKeeper has expired. It can
      // still be lost after this line. To rule that out, the storage must check lock.fencingToken.
      lock.assertHeld();
      await writeFile(file, String(value));
      return value;
    });
  }
}
