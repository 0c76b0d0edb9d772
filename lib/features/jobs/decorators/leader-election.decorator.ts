import type { Type } from '@nestjs/common';
import { RUN_OPTION_RULES } from '../../../core/api/options.js';
import { LockConfigError } from '../../../errors/lock-config.error.js';
import { injectLockService } from '../../../invocation/inject-lock-service.util.js';
import { addLockDeclaration } from '../../../invocation/lock-declaration.util.js';
import { captureConfigError, resolveLockedOptions } from '../../../invocation/resolve-invocation.js';
import { DEFAULT_MODULE_NAME } from '../../../lock.constants.js';
import { MODULE_NAME_RULE, type OptionRules, validateOptions } from '../../../utils/validate-options.js';
import { createKeyResolver, type ProviderKey } from '../scheduling/create-key-resolver.js';
import { FACTORY_ADVICE, getJobDeclarations, type JobDeclaration } from '../scheduling/job-declaration.js';
import type { LeaderElectionOptions, OnLeadershipAcquired } from '../scheduling/leader-election.interface.js';
import { type Leader, runElection } from '../scheduling/run-election.js';
import { validateJobs } from '../scheduling/validate-jobs.js';
import { watchInstances } from '../scheduling/watch-instances.js';

const OPTION_RULES: OptionRules<LeaderElectionOptions> = {
  leaseMs: RUN_OPTION_RULES.leaseMs,
  service: MODULE_NAME_RULE,
};

/**
 * Elects one replica of the application as the leader, for as long as that replica runs. Apply it to a provider that
 * implements `onLeadershipAcquired(lock)`, and also `onLeadershipLost(lock)` if the provider has work to stop:
 *
 * ```ts
 * @Injectable()
 * @LeaderElection('invoices')
 * export class InvoiceSender implements OnLeadershipAcquired, OnLeadershipLost { … }
 * ```
 *
 * Each replica joins the election when its application has started. If the leader shuts down gracefully, the next
 * replica takes over when `onLeadershipLost` has finished. If the application closes before that, or crashes, the
 * next replica takes over when the lease has expired. A leader that is paused for longer than its lease may not know
 * yet that it was replaced. So check `lock.held`, or use `lock.fencingToken`, before a step that must not happen twice.
 *
 * A provider that is request-scoped or belongs to a lazy module never becomes the leader, and neither does a provider
 * in an application without LockModule. In these cases, a warning is logged.
 *
 * @param key The key of the lock. At most one provider with this key is the leader at a time. If the class is provided
 * several times, pass a function of the instance.
 * @throws LockConfigError at startup if no LockModule has the name in `service`, if the key or an option is invalid, or
 * if two providers have the same key. The decorator of a subclass replaces that of its base class.
 */
export function LeaderElection<Provider>(
  key: ProviderKey<Provider>,
  options: LeaderElectionOptions = {},
): (target: Type<Provider & OnLeadershipAcquired>) => void {
  return (target) => {
    const operation = target.name;
    const prototype = target.prototype as object;
    const optionsError = captureConfigError(operation, () => {
      validateOptions(options, OPTION_RULES);
      if (getJobDeclarations(prototype).some(({ kind }) => kind === 'leader'))
        throw new LockConfigError('a class can have only one @LeaderElection. Use one provider for each key.');
    });
    const { service = DEFAULT_MODULE_NAME, ...leaderOptions } = optionsError === undefined ? options : {};
    const getLockService = injectLockService(prototype, service, operation);
    const getKey = createKeyResolver(key);
    const declaration: JobDeclaration = {
      kind: 'leader',
      name: 'onLeadershipAcquired',
      operation,
      locksMethod: false,
      service,
      configError: optionsError ?? resolveLockedOptions(operation, key, options).configError,
      getKey,
      factoryAdvice: FACTORY_ADVICE,
      validate: validateJobs,
      start: (leader) =>
        void runElection(getLockService(leader), getKey(leader), leader as Leader, { operation, ...leaderOptions }),
    };
    addLockDeclaration(prototype, declaration);
    watchInstances(prototype);
  };
}
