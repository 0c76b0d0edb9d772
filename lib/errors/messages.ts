/** The documentation page for errors. The path starts with the package name, so that a log shows where the page is. */
const ERRORS_PAGE = 'nestjs-locked/docs/errors.md';

/** The characters that JSON leaves as they are, although they control a terminal, end a line or reverse the text. */
const CONTROL_CHARACTERS = /[\p{Control}\p{Line_Separator}\p{Paragraph_Separator}\p{Bidi_Control}]/gu;

/** A longer string without white space is no word, but a key, a URL or JSON, whose start is worth showing. */
const MAX_WORD_LENGTH = 30;

const MAX_QUOTE_LENGTH = 120;

/** Works like `JSON.stringify`, and escapes all characters with which a client could forge a line of the log. */
export function stringifyForLog(value: unknown): string {
  const escape = (character: string): string => `\\u${character.charCodeAt(0).toString(16).padStart(4, '0')}`;
  return JSON.stringify(value).replace(CONTROL_CHARACTERS, escape);
}

/**
 * Shortens a text to at most `maxLength` characters, of which the last is an ellipsis. The text is cut after a word,
 * or inside a longer string such as a key. Mask secrets first, because a part of a secret is no longer recognized.
 */
export function truncate(text: string, maxLength: number): string {
  if (text.length <= maxLength) return text;
  const wholeWords = /^.*\S(?=\s)/s.exec(text.slice(0, maxLength))?.[0];
  if (wholeWords !== undefined && maxLength - wholeWords.length <= MAX_WORD_LENGTH) return `${wholeWords}…`;
  return `${text.slice(0, maxLength - 1).replace(/\p{Surrogate}$/u, '')}…`;
}

/** Formats a key for a message: in quotes, on one line, and truncated if it is long. */
export function quote(key: string): string {
  // An invalid key may be as long as a client likes, so only its start is escaped.
  const quoted = stringifyForLog(key.slice(0, MAX_QUOTE_LENGTH));
  return quoted.length > MAX_QUOTE_LENGTH ? `${truncate(quoted, MAX_QUOTE_LENGTH - 2)}"` : quoted;
}

/** Formats a duration for a message, in milliseconds, seconds, minutes or hours. */
export function formatDuration(ms: number): string {
  if (ms < 1_000) return `${Math.round(ms)} ms`;
  const seconds = Math.round(ms / 1_000);
  if (seconds < 120) return `${seconds} s`;
  return seconds < 7_200 ? `${Math.round(seconds / 60)} minutes` : `${Math.round(seconds / 3_600)} hours`;
}

/** Formats an invalid value for a message, without the content of an object or the source of a function. */
export function formatValue(value: unknown): string {
  if (typeof value === 'string') return quote(value);
  if (typeof value === 'function') return 'a function';
  if (Array.isArray(value)) return 'an array';
  return typeof value === 'object' && value !== null ? 'an object' : String(value);
}

/** Replaces the user and the password of each URL. They end at the last `@`, which a password may contain, too. */
export function maskUserInfo(text: string): string {
  // Each match takes the rest of its word, so that a long text with many URLs is read only once. With `+` in
  // place of `*`, a word of several megabytes overflows the stack when V8 has stopped optimizing regular expressions.
  return text.replace(/(?<=:\/\/)\S*/g, (rest) => {
    const end = rest.lastIndexOf('@');
    return end === -1 ? rest : `***${rest.slice(end)}`;
  });
}

/** Appends a link to the section of the documentation that explains the cause of an error and how to fix it. */
export function withDocsLink(message: string, section: string): string {
  return `${message} (see ${ERRORS_PAGE}#${section})`;
}

/** Returns the message of an error without its documentation link, for use in a message that has its own link. */
export function getMessageWithoutDocsLink(error: unknown): string {
  return error instanceof Error ? error.message.split(` (see ${ERRORS_PAGE}#`, 1)[0]! : String(error);
}
