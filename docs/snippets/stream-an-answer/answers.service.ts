import { Injectable, Logger } from '@nestjs/common';
import { Locked } from 'nestjs-locked';
import { MessagesRepository } from './messages.repository.js';
import { ModelClient } from './model.client.js';

const getSignal = (_id: number, _question: string, signal?: AbortSignal) => signal;

@Injectable()
export class AnswersService {
  private readonly logger = new Logger(AnswersService.name);

  constructor(
    private readonly messages: MessagesRepository,
    private readonly model: ModelClient,
  ) {}

  @Locked((id: number) => `conversation:${id}`, { waitMs: 2_000, signal: getSignal })
  @Locked('model-provider', { mode: { limit: 3 }, signal: getSignal })
  async *answer(id: number, question: string, signal?: AbortSignal): AsyncGenerator<string> {
    const history = [...(await this.messages.find(id)), question];
    let answer = '';
    for await (const text of this.model.stream(history, signal)) {
      answer += text;
      yield text;
    }
    try {
      await this.messages.save(id, [...history, answer]);
    } catch (error) {
      // Nest logs no error after the client has left.
      this.logger.error(error);
      throw error;
    }
  }
}
