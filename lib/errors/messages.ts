/** The page that explains the errors. It begins with the name of the package, because logs have messages of many. */
const PAGE = 'nestjs-locked/docs/errors.md';

/** Returns a key for a message: in quotes, on one line, and shortened if it is long. */
export function quote(key: string): string {
  const shown = JSON.stringify(key);
  return shown.length > 120 ? `${shown.slice(0, 117)}…"` : shown;
}

/** Returns milliseconds for a message, in the unit that fits. */
export function duration(ms: number): string {
  if (ms < 1_000) return `${Math.round(ms)} ms`;
  const seconds = Math.round(ms / 1_000);
  if (seconds < 120) return `${seconds} s`;
  return seconds < 7_200 ? `${Math.round(seconds / 60)} minutes` : `${Math.round(seconds / 3_600)} hours`;
}

/** Returns a wrong value for a message. */
export function show(value: unknown): string {
  return typeof value === 'string'
    ? quote(value)
    : typeof value === 'object' && value !== null
      ? 'an object'
      : String(value);
}

/** Returns the message with the section of the documentation that has cause and remedy. */
export function explained(message: string, section: string): string {
  return `${message} (see ${PAGE}#${section})`;
}

/** Returns the message of an error for the message of another one, which names a section itself. */
export function problemOf(error: unknown): string {
  return error instanceof Error ? error.message.split(` (see ${PAGE}#`, 1)[0]! : String(error);
}
