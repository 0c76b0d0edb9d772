import { setImmediate as nextTurn } from 'node:timers/promises';
import type { BackendClaim, ClaimRequest } from 'nestjs-locked/backend';
import { TestingBackend } from 'nestjs-locked/testing';

/** Its renewals and releases take a turn of the event loop, so that a test notices code which does not await them. */
export class SlowBackend extends TestingBackend {
  override claim(request: ClaimRequest): BackendClaim {
    const claim = super.claim(request);
    return {
      ...claim,
      renew: (leaseMs) => nextTurn().then(() => claim.renew(leaseMs)),
      withdraw: () => nextTurn().then(claim.withdraw),
    };
  }
}
