/** Stands for the data access of the application. */
export abstract class MessagesRepository {
  abstract find(conversationId: number): Promise<string[]>;
  abstract save(conversationId: number, messages: string[]): Promise<void>;
}
