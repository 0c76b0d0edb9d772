import { type CanActivate, type ExecutionContext, Injectable, Module, SetMetadata } from '@nestjs/common';
import { ConfigModule, ConfigService } from '@nestjs/config';
import { APP_GUARD, Reflector } from '@nestjs/core';
import { LockModule } from 'nestjs-locked';
import { basicAuth, LockDashboardModule } from 'nestjs-locked/dashboard';

// #region public
export const Public = () => SetMetadata('isPublic', true);

@Injectable()
export class BearerGuard implements CanActivate {
  constructor(private readonly reflector: Reflector) {}

  canActivate(context: ExecutionContext): boolean {
    if (this.reflector.getAllAndOverride('isPublic', [context.getHandler(), context.getClass()])) return true;
    return hasValidToken(context); // your check
  }
}
// #endregion

// #region decorators
@Module({
  imports: [
    LockModule.forRoot(), // with your backend
    LockDashboardModule.forRootAsync({
      decorators: [Public()],
      imports: [ConfigModule],
      inject: [ConfigService],
      useFactory: (config: ConfigService) => ({
        guard: basicAuth({ user: 'ops', password: config.getOrThrow('LOCKS_PASSWORD') }),
        hosts: ['shop.example.com'],
      }),
    }),
  ],
  providers: [{ provide: APP_GUARD, useClass: BearerGuard }],
})
export class AppModule {}
// #endregion

function hasValidToken(context: ExecutionContext): boolean {
  const { headers } = context.switchToHttp().getRequest<{ headers: { authorization?: string } }>();
  return headers.authorization === 'Bearer example';
}
