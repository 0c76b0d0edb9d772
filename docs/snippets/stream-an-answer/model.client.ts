/** Stands for the client of a language model. */
export abstract class ModelClient {
  abstract stream(messages: string[], signal?: AbortSignal): AsyncIterable<string>;
}
