/*
 * The private name of `@nestjs/swagger` that this package relies on.
 *
 * | Name                           | Used for                         |
 * | ------------------------------ | -------------------------------- |
 * | `swagger/apiExcludeController` | acting as `ApiExcludeController` |
 *
 * If it changes, the routes of the dashboard appear in the OpenAPI document.
 */
import { SetMetadata } from '@nestjs/common';

export function ExcludeFromSwagger(): ClassDecorator {
  return SetMetadata('swagger/apiExcludeController', [true]);
}
