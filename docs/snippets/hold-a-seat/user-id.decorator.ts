import { createParamDecorator, UnauthorizedException } from '@nestjs/common';

export const UserId = createParamDecorator((_data: unknown, context): string => {
  const userId = context.switchToHttp().getRequest().headers['x-user-id'] ?? '';
  if (!/^\d{1,20}$/.test(userId)) throw new UnauthorizedException();
  return userId;
});
