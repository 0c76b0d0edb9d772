import { describe, expect, it } from '@jest/globals';
import { useApplication, withVersion } from './use-application.js';

describe('the advice of', () => {
  const run = useApplication(
    {
      ...withVersion('11.2.12', '@nestjs', ['common', 'core', 'platform-express']),
      'class-transformer': '0.5.1',
      'express-session': '1.19.0',
    },
    ['session-and-serializer.mjs'],
  );

  it('docs/limits.md keeps all 20 items of an express-session', () => {
    expect(run('session-and-serializer.mjs', 'session')).toEqual({ withoutAdvice: 1, withAdvice: 20 });
  });

  it('docs/reservations.md avoids the 500 behind ClassSerializerInterceptor', () => {
    expect(run('session-and-serializer.mjs', 'serializer')).toEqual({ withoutAdvice: 500, withAdvice: 201 });
  });
});
