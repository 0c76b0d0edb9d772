/** Writes the export of an account. */
export abstract class ExportWriter {
  abstract write(account: number): Promise<void>;
}
