import { setImmediate as nextTurn } from 'node:timers/promises';
import { Inject, Injectable, type OnModuleInit } from '@nestjs/common';
import { ModulesContainer } from '@nestjs/core';
import { INTERNALS } from '../../core/api/internals.js';
import type { ProcessInfo } from '../../core/api/process-info.js';
import type { LockManager } from '../../core/lock-manager.js';
import { getLockModules } from '../../discovery/get-lock-modules.util.js';
import { LockConfigError } from '../../errors/lock-config.error.js';
import { getReporter } from '../diagnostics/process-reporter.provider.js';
import { LockScanner } from '../diagnostics/survey/lock-scanner.js';
import type { ViewModel } from '../diagnostics/survey/survey.interface.js';
import { logFindings } from './log-findings.js';
import { buildViewModel } from './view-model.js';

/** The normal interval at which a page polls the server. */
const POLL_INTERVAL_MS = 2_000;
const MAX_POLL_INTERVAL_MS = 20_000;
/**
 * The interval between two consecutive polls, across all open pages. With 200 viewers, each page polls every
 * 20 seconds.
 */
const POLL_SPACING_MS = 100;

/** Provides the data of the dashboard page, from one `LockScanner` for each lock service. */
@Injectable()
export class LockDashboardService implements OnModuleInit {
  /**
   * One scanner for each service name. LockModules with the same name share a backend, so only the first is scanned.
   */
  readonly scanners: LockScanner[] = [];
  /** Resolves when it is the turn of the last pending `getState` call to build its response. */
  private lastResponseSlot: Promise<void> = Promise.resolve();
  /** The time of the latest poll that has been scheduled for any page. */
  private lastScheduledPollAt = 0;

  constructor(@Inject(ModulesContainer) private readonly modules: ModulesContainer) {}

  onModuleInit(): void {
    for (const { name, service } of getLockModules(this.modules)) {
      if (service === undefined || this.scanners.some((scanner) => scanner.name === name)) continue;
      const replica = {
        getProcessInfo: () => this.identifySelf(service),
        getUnsentReport: () => getReporter(service).getUnsentReport(),
      };
      const scanner = new LockScanner(name, service, { replica });
      this.scanners.push(scanner);
      logFindings(scanner);
    }
    if (this.scanners.length === 0) {
      throw new LockConfigError(
        'LockDashboardModule found no LockModule. Import LockModule.forRoot() in the root module.',
      );
    }
  }

  /**
   * Returns the view model of the page, and the delay until its next poll.
   *
   * @param service The lock service of the selected key. Defaults to the first service, for links that do not name a
   * service.
   */
  async getState(
    prefix: string,
    key: string | undefined,
    service = this.scanners[0]!.name,
  ): Promise<{ pollDelayMs: number; state: ViewModel }> {
    const { scanners } = this;
    await Promise.all(
      scanners.map((scanner) => scanner.refreshForViewer(prefix, scanner.name === service ? key : undefined)),
    );
    // Build each response in a separate turn of the event loop. Otherwise all viewers that waited for the same scan
    // would block the event loop together.
    await (this.lastResponseSlot = this.lastResponseSlot.then(() => nextTurn()));
    return { pollDelayMs: this.scheduleNextPoll(), state: buildViewModel(scanners, prefix, key, service) };
  }

  /**
   * Describes this process, so that a replica with another namespace is noticed while this one is idle. With several
   * lock services, it returns undefined, because the other namespace may be that of another service.
   */
  private identifySelf(locks: LockManager): ProcessInfo | undefined {
    return this.scanners.length > 1 ? undefined : locks[INTERNALS].process;
  }

  /** Reserves the next free time for a poll, and returns the delay until then in milliseconds. */
  private scheduleNextPoll(): number {
    const now = performance.now();
    const dueAt = Math.max(now + POLL_INTERVAL_MS, this.lastScheduledPollAt + POLL_SPACING_MS);
    this.lastScheduledPollAt = Math.min(dueAt, now + MAX_POLL_INTERVAL_MS);
    return Math.round(this.lastScheduledPollAt - now);
  }
}
