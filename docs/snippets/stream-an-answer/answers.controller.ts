import { Controller, Param, ParseIntPipe, Query, Sse, SseSignal } from '@nestjs/common';
import { firstValueFrom, from, map, shareReplay } from 'rxjs';
import { AnswersService } from './answers.service.js';

@Controller('conversations')
export class AnswersController {
  constructor(private readonly answers: AnswersService) {}

  @Sse(':id/answer')
  async answer(
    @Param('id', ParseIntPipe) id: number,
    @Query('question') question: string,
    @SseSignal() signal: AbortSignal,
  ) {
    const events = from(this.answers.answer(id, question, signal)).pipe(
      map((text) => ({ data: { text } })),
      // Keeps the events for Nest, and reads the generator to its end even without a client.
      shareReplay(),
    );
    await firstValueFrom(events, { defaultValue: undefined });
    return events;
  }
}
