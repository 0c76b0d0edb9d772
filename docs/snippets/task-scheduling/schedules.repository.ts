import { Injectable } from '@nestjs/common';

@Injectable()
export class SchedulesRepository {
  private readonly cronByTenant = new Map<string, string>();

  async findAll() {
    return Array.from(this.cronByTenant, ([tenant, cron]) => ({ tenant, cron }));
  }

  async save(tenant: string, cron: string) {
    this.cronByTenant.set(tenant, cron);
  }

  async delete(tenant: string) {
    this.cronByTenant.delete(tenant);
  }
}
