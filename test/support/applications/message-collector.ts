import { LogCollector } from './apps.js';

/** Collects the ordinary log messages of an application, in addition to its warnings and errors. */
export class MessageCollector extends LogCollector {
  private readonly entries: { readonly message?: string | undefined; readonly context?: string | undefined }[] = [];

  override log(message?: string, context?: string): void {
    this.entries.push({ message, context });
  }

  /** Returns the messages of the logger that is named after a class. */
  getMessages({ name }: { readonly name: string }): string[] {
    return this.entries.flatMap(({ message, context }) => (context === name ? (message ?? []) : []));
  }
}
