import { NestFactory } from '@nestjs/core';
import { AppModule } from './modules.js';

const app = await NestFactory.create(AppModule);
// #region hooks
app.enableShutdownHooks(); // closes the application on SIGTERM
// #endregion
await app.listen(3000);
