import { LockConfigError } from '../../errors/lock-config.error.js';
import type { Clock, TimerHandle } from '../../utils/clock.js';
import type { RedisBucket } from './redis-bucket.js';
import type { RedisTransport } from './redis-transport.interface.js';
import {
  getServerNotes,
  getServerWarnings,
  isLoading,
  NO_INFO_CONSEQUENCE,
  NO_PERSISTENCE_WARNING,
  type ServerExpectations,
} from './server-warnings.js';

/** The checks, each with what follows if the server refuses its command. */
const CONSEQUENCES = {
  settings: NO_INFO_CONSEQUENCE,
  wait: 'all locks fail',
  script: 'locks fail, at the latest when two replicas want the same key',
  channel: 'every lock that may wait fails',
} as const;
type CheckName = keyof typeof CONSEQUENCES;

/** How often a server that is loading its data is checked again. */
const RECHECK_INTERVAL_MS = 1_000;

/** The connections that are checked. */
interface CheckTarget {
  readonly transport: RedisTransport;
  readonly isClosed: boolean;
}

/**
 * Checks the settings and the permissions of the servers, and keeps the latest result of each check. Without the checks
 * of permissions, an application would start normally and fail at its first lock. In Redis 7, for example, a new ACL
 * user has no access to channels.
 */
export class ServerChecker {
  private readonly warningsByCheck: Record<CheckName, readonly string[]> = {
    settings: [],
    wait: [],
    script: [],
    channel: [],
  };
  private latestNotes: readonly string[] = [];
  private recheckTimer: TimerHandle | undefined;

  /** @param onWarning Receives each warning when it begins. */
  constructor(
    private readonly expectations: Omit<ServerExpectations, 'isCluster'>,
    private readonly onWarning: (warning: string) => void,
    private readonly clock: Clock,
  ) {}

  get warnings(): readonly string[] {
    return Object.values(this.warningsByCheck).flat();
  }

  get notes(): readonly string[] {
    return this.latestNotes;
  }

  /** Runs all checks, and returns the errors that would also make locks fail. */
  async check(target: CheckTarget, { channel, keyPrefix }: RedisBucket, primaries: 'any' | 'all'): Promise<unknown[]> {
    const { transport } = target;
    const errors: unknown[] = [];
    // A check that fails because of an outage or the close says nothing about the server, so its warnings stay.
    const explain = (name: CheckName, error: unknown): void => {
      if (error instanceof LockConfigError && !target.isClosed)
        this.setWarnings(name, [`${CONSEQUENCES[name]}. ${error.message}`]);
    };
    const checkPermission = (name: CheckName, request: Promise<void>): Promise<void> =>
      request.then(
        () => this.setWarnings(name, []),
        (error: unknown) => {
          errors.push(error);
          explain(name, error);
        },
      );
    await Promise.all([
      this.checkSettings(target, primaries).catch((error: unknown) => explain('settings', error)),
      this.expectations.minReplicas > 0 && checkPermission('wait', transport.verifyWait(keyPrefix)),
      checkPermission('script', transport.verifyPermissions(keyPrefix)),
      checkPermission('channel', channel.subscribe()),
    ]);
    return errors;
  }

  private async checkSettings(target: CheckTarget, primaries: 'any' | 'all'): Promise<void> {
    const { transport } = target;
    const { isCluster } = transport;
    const expectations = { ...this.expectations, isCluster };
    const infos = await transport.info(primaries);
    const warnings = infos.flatMap((info) => getServerWarnings(info, expectations));
    // One node of a Cluster cannot show that the warnings about the other nodes have ended.
    if (isCluster && primaries === 'any') warnings.unshift(...this.warningsByCheck.settings);
    else this.latestNotes = getServerNotes(infos, expectations);
    this.setWarnings('settings', warnings);
    if (infos.some(isLoading)) this.scheduleRecheck(target, primaries);
  }

  private scheduleRecheck(target: CheckTarget, primaries: 'any' | 'all'): void {
    this.recheckTimer?.cancel();
    this.recheckTimer = this.clock.setTimeout(() => {
      // If the connection has failed, the next one is checked.
      if (!target.isClosed) this.checkSettings(target, primaries).catch(() => undefined);
    }, RECHECK_INTERVAL_MS);
    this.recheckTimer.unref();
  }

  private setWarnings(name: CheckName, warnings: readonly string[]): void {
    const previous = this.warningsByCheck[name];
    this.warningsByCheck[name] = [...new Set(warnings)];
    for (const warning of this.warningsByCheck[name]) if (!previous.includes(warning)) this.report(warning);
  }

  private report(warning: string): void {
    // A server for development rarely has persistence.
    if (warning === NO_PERSISTENCE_WARNING && process.env['NODE_ENV'] !== 'production') return;
    try {
      this.onWarning(warning);
    } catch (error) {
      process.emitWarning(error as Error);
    }
  }
}
