import type { ModulesContainer } from '@nestjs/core';
import {
  type DecoratorUsage,
  getLockDeclarations,
  type LockDeclaration,
} from '../../../invocation/lock-declaration.util.js';
import { isSameProvider } from '../../../utils/provider-map.js';

const KINDS = ['on-one-instance', 'without-overlapping', 'leader'] as const;

/** The advice for other classes, to call `run`, would run a job or a leader on every replica. */
export const FACTORY_ADVICE =
  'If you need the factory, inject its result into a separate class that has the job or the leader. To turn the class ' +
  'off by a setting, leave it out of providers. The option backgroundTasks: false turns off all leaders, and all jobs ' +
  'with @OnOneInstance.';

/** Records one use of `@OnOneInstance`, `@WithoutOverlapping` or `@LeaderElection`. */
export interface JobDeclaration extends LockDeclaration {
  readonly kind: (typeof KINDS)[number];
  /** Returns the key for an instance. It throws LockConfigError if the key is invalid. */
  readonly getKey: (instance: object) => string;
  /** Returns whether the method is a job without a key. In that case, the job is named after its class and method. */
  readonly isNamedByClass?: () => boolean;
  /** Called when Nest injects the properties of an instance, and so before any lifecycle hook. It must not throw. */
  readonly prepare?: (instance: object, modules: ModulesContainer) => void;
  /** Starts the job or the leader election for an instance. */
  readonly start?: (instance: object, modules: ModulesContainer) => void;
}

export type JobUsage = DecoratorUsage<JobDeclaration>;

/** The usage of a job or a leader in an instance. */
export interface InstanceUsage extends JobUsage {
  readonly instance: object;
}

/** Returns the decorators of jobs and leaders of a prototype, excluding those of its base classes. */
export function getJobDeclarations(prototype: object): JobDeclaration[] {
  return getLockDeclarations(prototype).filter(isJobDeclaration);
}

export function isJobUsage(usage: DecoratorUsage): usage is JobUsage {
  return isJobDeclaration(usage.declaration);
}

/**
 * Returns the usages that have an instance. The usages of a subclass come first. If it repeats a decorator, that one
 * replaces the decorator of the base class.
 */
export function getEffectiveUsages(usages: readonly JobUsage[]): InstanceUsage[] {
  const effective: InstanceUsage[] = [];
  for (const usage of usages) {
    const { instance, declaration } = usage;
    if (instance === undefined) continue;
    const replacesUsage = (other: InstanceUsage): boolean =>
      isSameProvider(other.instance, instance) &&
      other.declaration.kind === declaration.kind &&
      other.declaration.name === declaration.name;
    if (!effective.some(replacesUsage)) effective.push({ ...usage, instance });
  }
  return effective;
}

function isJobDeclaration(declaration: LockDeclaration): declaration is JobDeclaration {
  return 'kind' in declaration && KINDS.some((kind) => kind === declaration.kind);
}
