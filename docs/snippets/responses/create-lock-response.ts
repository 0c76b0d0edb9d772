import { type LockErrorResponseFactory, LockNotAcquiredError } from 'nestjs-locked';

export const createLockResponse: LockErrorResponseFactory = (error, defaultResponse) => {
  if (error instanceof LockNotAcquiredError) return { ...defaultResponse, status: 409 };
  return defaultResponse;
};
