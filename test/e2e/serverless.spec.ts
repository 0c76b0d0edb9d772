import { configure } from '@codegenie/serverless-express';
import { expect, it } from '@jest/globals';
import { Controller, Get, StreamableFile, UseInterceptors } from '@nestjs/common';
import { Locked, LockInterceptor, LockModule, LockService } from 'nestjs-locked';
import { startApp } from '../support/applications/apps.js';

@Controller()
class Orders {
  @Get('interceptor')
  @UseInterceptors(LockInterceptor('order'))
  find(): string {
    return 'order';
  }

  @Get('file')
  @Locked('order')
  async download(): Promise<StreamableFile> {
    return new StreamableFile(Buffer.from('order'), { type: 'text/plain' });
  }
}

it.each(['/interceptor', '/file'])('answers %s on AWS Lambda, whose sockets are plain objects', async (path) => {
  const app = await startApp({ imports: [LockModule.forRoot()], controllers: [Orders] });
  const handler = configure({ app: app.getHttpAdapter().getInstance() });
  const http = { method: 'GET', path, sourceIp: '127.0.0.1' };
  const event = { version: '2.0', rawPath: path, rawQueryString: '', headers: {}, requestContext: { http } };
  expect(await handler(event, {})).toMatchObject({ statusCode: 200, body: 'order' });
  await app.get(LockService).run('order', () => undefined);
});
