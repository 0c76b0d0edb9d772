import { setTimeout as sleep } from 'node:timers/promises';
import { Injectable } from '@nestjs/common';

/** Stands for a table of your database, and for the parcel service. */
@Injectable()
export class Orders {
  readonly parcels: string[] = [];

  async isShipped(id: string): Promise<boolean> {
    await sleep(1);
    return this.parcels.includes(id);
  }

  async ship(id: string): Promise<void> {
    await sleep(1);
    this.parcels.push(id);
  }
}

/** Stands for a table into which the orders of each day are imported. */
@Injectable()
export class OrderArchive {
  async replaceDay(_day: string): Promise<void> {}
}
