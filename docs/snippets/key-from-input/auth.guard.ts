import { type CanActivate, type ExecutionContext, Injectable } from '@nestjs/common';

/** Stands for real authentication: it trusts the user name in a header. */
@Injectable()
export class AuthGuard implements CanActivate {
  canActivate(context: ExecutionContext) {
    const request = context.switchToHttp().getRequest();
    request.user = { id: request.headers['x-user-id'] };
    return /^[a-z]{1,20}$/.test(request.user.id ?? '');
  }
}
