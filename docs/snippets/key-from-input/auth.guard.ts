import { type CanActivate, type ExecutionContext, Injectable } from '@nestjs/common';

/** Stands for real authentication: it trusts the user ID in a header. */
@Injectable()
export class AuthGuard implements CanActivate {
  canActivate(context: ExecutionContext) {
    const request = context.switchToHttp().getRequest();
    request.user = { id: request.headers['x-user-id'] };
    return request.user.id !== undefined;
  }
}
