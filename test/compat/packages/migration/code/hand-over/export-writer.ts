/** Writes the export of an account. */
export abstract class ExportWriter {
  abstract write(account: string): Promise<void>;
}
