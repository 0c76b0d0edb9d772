import { setImmediate as nextTurn } from 'node:timers/promises';
import { Inject, Injectable, type OnModuleInit } from '@nestjs/common';
import { ModulesContainer } from '@nestjs/core';
import { LockConfigError } from '../errors/lock-config.error.js';
import { importedLockModules } from '../discovery/lock-modules.util.js';
import { logFindings } from './findings-logger.js';
import { pageState } from './view-model.js';
import { Survey } from './lock-scanner.js';

/** How often a page asks, and how far apart the requests of all pages are. So 200 viewers ask every twenty seconds. */
const POLL_MS = 2_000;
const LONGEST_POLL_MS = 20_000;
const APART_MS = 100;

/** Answers the pages that ask for the state of the locks, from one survey for each lock service. */
@Injectable()
export class Polling implements OnModuleInit {
  /** If several LockModules have the same name, they share a backend, and the first service is used. */
  readonly surveys: Survey[] = [];
  /** Resolves when the state for the viewer before is made. */
  private turn: Promise<void> = Promise.resolve();
  /** When the last page that has asked will ask again. */
  private lastPollAt = 0;

  constructor(@Inject(ModulesContainer) private readonly modules: ModulesContainer) {}

  onModuleInit(): void {
    for (const { name, service } of importedLockModules(this.modules)) {
      if (service === undefined || this.surveys.some((survey) => survey.name === name)) continue;
      const survey = new Survey(name, service);
      this.surveys.push(survey);
      logFindings(survey);
    }
    if (this.surveys.length === 0) {
      throw new LockConfigError(
        'LockDashboardModule found no LockModule. Import LockModule.forRoot() in the root module.',
      );
    }
  }

  /** Returns what the page shows, and when it should ask again. A link to a key without a service means the first one. */
  async answer(prefix: string, key: string | undefined, service = this.surveys[0]!.name): Promise<object> {
    const { surveys } = this;
    await Promise.all(surveys.map((survey) => survey.view(survey.name === service ? key : undefined)));
    // Each in a turn of its own, so that viewers who have waited for a round do not keep the event loop busy together.
    await (this.turn = this.turn.then(() => nextTurn()));
    return { againMs: this.nextPollMs(), state: pageState(surveys, prefix, key, service) };
  }

  /** Returns after how many milliseconds a page should ask again. */
  private nextPollMs(): number {
    const now = performance.now();
    const due = Math.max(now + POLL_MS, this.lastPollAt + APART_MS);
    this.lastPollAt = Math.min(due, now + LONGEST_POLL_MS);
    return Math.round(this.lastPollAt - now);
  }
}
