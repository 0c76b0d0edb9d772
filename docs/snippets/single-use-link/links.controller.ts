import { Controller, Param, Post } from '@nestjs/common';
import { LinksService } from './links.service.js';

@Controller('links')
export class LinksController {
  constructor(private readonly linksService: LinksService) {}

  @Post(':token')
  use(@Param('token') token: string) {
    return this.linksService.use(token);
  }
}
