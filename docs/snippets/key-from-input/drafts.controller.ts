import {
  Body,
  Controller,
  type ExecutionContext,
  ParseUUIDPipe,
  Post,
  UseGuards,
  UseInterceptors,
} from '@nestjs/common';
import { LockInterceptor } from 'nestjs-locked';
import { AuthGuard } from './auth.guard.js';

function getDraftKey(context: ExecutionContext) {
  const { user, body } = context.switchToHttp().getRequest();
  const id: unknown = body?.draftId;
  const isUsable = typeof id === 'string' && /^[0-9a-f-]{36}$/i.test(id);
  return `user:${user.id}:draft:${isUsable ? id.toLowerCase() : 'invalid'}`;
}

@Controller('drafts')
@UseGuards(AuthGuard)
export class DraftsController {
  @Post('save')
  @UseInterceptors(LockInterceptor(getDraftKey))
  async save(
    @Body('draftId', new ParseUUIDPipe({ errorHttpStatusCode: 422 })) draftId: string,
  ) {
    return { draftId };
  }
}
