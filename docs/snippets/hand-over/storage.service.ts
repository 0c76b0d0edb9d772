import { Injectable } from '@nestjs/common';
import { ConfigService } from '@nestjs/config';
import type { Lock } from 'nestjs-locked';

@Injectable()
export class StorageService {
  constructor(private readonly config: ConfigService) {}

  async upload(account: number, lock: Lock) {
    console.log(`Exporting account ${account} with token ${lock.fencingToken}`);
    const response = await fetch(this.config.getOrThrow<string>('STORAGE_URL'), {
      method: 'POST',
      headers: { 'Fencing-Token': String(lock.fencingToken) },
      body: `The export of account ${account}`,
      signal: lock.signal,
    });
    if (!response.ok) throw new Error(`The storage responded with ${response.status}`);
  }
}
