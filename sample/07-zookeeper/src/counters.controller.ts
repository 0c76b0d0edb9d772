import { Controller, Param, ParseIntPipe, Post } from '@nestjs/common';
import { CountersService } from './counters.service.js';

@Controller('counters')
export class CountersController {
  constructor(private readonly counters: CountersService) {}

  @Post(':id/increment')
  async increment(@Param('id', ParseIntPipe) id: number) {
    return { value: await this.counters.increment(id) };
  }
}
