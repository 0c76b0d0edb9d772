import { createParamDecorator, UnauthorizedException } from '@nestjs/common';

export const UserId = createParamDecorator((_data: unknown, context): string => {
  const userId = context.switchToHttp().getRequest().headers['x-user-id'] ?? '';
  if (!/^[1-9]\d{0,19}$/.test(userId)) throw new UnauthorizedException();
  return userId;
});
