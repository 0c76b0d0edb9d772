import { Logger } from '@nestjs/common';
import type { ModulesContainer } from '@nestjs/core';

/** A protection that an adapter cannot provide, because another package lacks a private name. */
interface MissingProtection {
  readonly packageName: string;
  readonly missingName: string;
  /** What no longer works, as a noun phrase, such as `'starting event handlers outside the lock'`. */
  readonly protection: string;
}

const logger = new Logger('LockModule');
const reportedNames = new WeakMap<ModulesContainer, Set<string>>();

/** Logs a warning that a protection is off, once for each application, package and name. */
export function warnProtectionOff(
  modules: ModulesContainer,
  { packageName, missingName, protection }: MissingProtection,
): void {
  const reported = reportedNames.get(modules) ?? new Set();
  const id = `${packageName} ${missingName}`;
  if (reported.has(id)) return;
  reportedNames.set(modules, reported.add(id));
  logger.warn(
    `This version of ${packageName} has no "${missingName}", so this protection is off: ${protection}. ` +
      `Update nestjs-locked, or install a version of ${packageName} that it was tested with.`,
  );
}
