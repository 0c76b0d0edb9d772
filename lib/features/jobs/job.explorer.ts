import { Logger, type OnApplicationBootstrap, type OnModuleDestroy } from '@nestjs/common';
import type { ModulesContainer } from '@nestjs/core';
import type { LockExplorer } from '../../discovery/lock.explorer.js';
import { runsBackgroundTasks } from '../../discovery/runs-background-tasks.js';
import { ScheduleAdapter } from './interop/schedule.adapter.js';
import { getEffectiveUsages, isJobUsage, type JobUsage } from './scheduling/job-declaration.js';
import { JobScheduler } from './scheduling/job-scheduler.js';
import { setExploredClasses, warnNeverRuns } from './scheduling/watch-instances.js';

/** How long the bootstrap hooks may delay the leader elections before a warning is logged. */
const BOOTSTRAP_WARNING_MS = 30_000;

/**
 * Starts the jobs and leaders that LockExplorer has found. Nest calls the startup hook of this class last, so a leader
 * starts after every `onApplicationBootstrap` hook of the application.
 */
export class JobExplorer implements OnApplicationBootstrap, OnModuleDestroy {
  private readonly logger = new Logger('LockModule');
  private usages: readonly JobUsage[] = [];
  private bootstrapTimer: NodeJS.Timeout | undefined;
  private hasStarted = false;

  constructor(
    private readonly modules: ModulesContainer,
    explorer: LockExplorer,
  ) {
    explorer.onValidated((usages) => this.prepare(usages.filter(isJobUsage)));
  }

  /** Starts the jobs first, because a job can fail the startup, and a failed application must not keep a leader. */
  onApplicationBootstrap(): void {
    clearTimeout(this.bootstrapTimer);
    // Nest calls the startup hooks of a microservice twice if the application calls `init()` before `listen()`.
    if (this.hasStarted) return;
    const usages = getEffectiveUsages(this.usages);
    const jobs = usages.filter(({ declaration }) => declaration.kind === 'on-one-instance');
    for (const { declaration, instance } of jobs) declaration.start?.(instance, this.modules);
    JobScheduler.of(this.modules).start(new Set(jobs.map(({ declaration, instance }) => declaration.getKey(instance))));
    this.hasStarted = true;
    if (!runsBackgroundTasks(this.modules)) return;
    for (const { declaration, instance } of usages)
      if (declaration.kind === 'leader') declaration.start?.(instance, this.modules);
  }

  onModuleDestroy(): void {
    JobScheduler.of(this.modules).beginShutdown();
    clearTimeout(this.bootstrapTimer);
  }

  private prepare(usages: readonly JobUsage[]): void {
    this.usages = usages;
    ScheduleAdapter.watchRegistries(this.modules);
    this.warnAboutClassesWithoutInstance();
    setExploredClasses(this.modules, new Set(usages.map(({ type }) => type)));
    this.warnIfElectionsAreDelayed();
  }

  private warnAboutClassesWithoutInstance(): void {
    const types = new Set(this.usages.map(({ type }) => type));
    for (const { type, instance } of this.usages) if (instance !== undefined) types.delete(type);
    for (const type of types)
      warnNeverRuns(
        type,
        'its class is request-scoped, depends on a request-scoped provider, or is transient and not injected into a ' +
          'singleton. Make it a singleton, and get request-scoped providers with ModuleRef.resolve().',
      );
  }

  /** Logs a warning later, unless `onApplicationBootstrap` or `onModuleDestroy` has been called by then. */
  private warnIfElectionsAreDelayed(): void {
    const leaders = this.usages.filter(({ declaration, instance }) => declaration.kind === 'leader' && instance);
    if (leaders.length === 0 || !runsBackgroundTasks(this.modules)) return;
    const names = [...new Set(leaders.map(({ type }) => type.name))].join(', ');
    const message =
      `The leader election of ${names} has not started after ${BOOTSTRAP_WARNING_MS / 1_000} s, because an ` +
      'onApplicationBootstrap hook has not completed. Elections start after all of these hooks, so a hook must not ' +
      'wait for a leader or run forever. Start such work without awaiting it.';
    this.bootstrapTimer = setTimeout(() => this.logger.warn(message), BOOTSTRAP_WARNING_MS).unref();
  }
}
