import { type LockService } from 'nestjs-locked';

export async function freeOrder(locks: LockService): Promise<void> {
  // #region free
  const { holders } = await locks.inspect('order:7');
  for (const { claim } of holders) await locks.forceRelease('order:7', { claim });
  // #endregion
}
