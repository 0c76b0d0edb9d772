import { types } from 'node:util';

/** The size limit of a description, in bytes of JSON. */
export const MAX_ERROR_BYTES = 200;
/** Only the start of a message is searched, which bounds the time that the patterns take. */
const MAX_SEARCHED_LENGTH = 2_000;
const MASK = '***';

/** The parts of names that announce a secret, as in `apiKey` and `DB_PASSWORD`. */
const SECRET_NAME =
  '(?:pass(?:word|wd|phrase|code)?|pwd|secret|token|key|(?<!un)auth(?:orization)?|credential|cookie|signature|' +
  String.raw`session[_-]?id|\b(?:pin|otp|sid))s?`;
/** Words that follow such a name in ordinary messages, as in "token expired". */
const ORDINARY_WORD =
  '(?:a|an|and|are|at|authentication|cannot|constraint|does|empty|error|exists|expired|failed|for|found|from|has|in|' +
  'incorrect|invalid|is|mismatch|missing|must|not|of|on|or|provided|rejected|required|revoked|the|to|too|value|' +
  String.raw`violates|was|with|wrong)(?=[.,:;)]?(?:\s|$))`;
const LINKING_WORD = '(?:is|was|are|value|provided)';

/** The patterns of text that may be secret or personal, with their replacements, in the order in which they apply. */
const REPLACEMENTS: readonly (readonly [pattern: RegExp, replacement: string])[] = [
  // Objects, and the values in the errors of PostgreSQL.
  [/\{.*|(?<==)\(.*/g, MASK],
  // Quoted text. An apostrophe inside a word neither starts nor ends it.
  [/(?<!\w)(["'`])(?:\\.?|(?!\1(?!\w))[^\\])*(?:\1|$)/g, `$1${MASK}$1`],
  [/\b((?:Bearer|Basic) +)\S+/gi, `$1${MASK}`],
  // The value of a header can contain spaces, so it extends to the end of the line.
  [new RegExp(String.raw`(${SECRET_NAME}[\w-]* *: *).+`, 'gi'), `$1${MASK}`],
  [new RegExp(String.raw`(${SECRET_NAME}[\w-]* *=>? *)\S+`, 'gi'), `$1${MASK}`],
  [new RegExp(String.raw`(${SECRET_NAME}(?: +${LINKING_WORD}:?)* +)(?!${ORDINARY_WORD}|[=:] )\S+`, 'gi'), `$1${MASK}`],
  // The value can come later, as in "password for bob: …". A single ordinary word at the end is kept.
  [new RegExp(String.raw`(${SECRET_NAME}.*?(?:: | is ))(?!${ORDINARY_WORD}\.?$).+`, 'gi'), `$1${MASK}`],
  // The query of a path, a mail address, and `user:password@host` outside a URL.
  [/\?\S+=\S*/g, `?${MASK}`],
  [/(?<!\S)(?!\S*:\/\/\*{3}@)\S+@\S+/g, MASK],
  // JSON Web Tokens, other long tokens, and the numbers of accounts and cards.
  [/\beyJ[\w.-]+|(?=[\w+/=-]*\d)[\w+/=-]{16,}|[A-Za-z]{32,}/g, MASK],
  [/\d(?:[ -]?\d){11,}|\d{8,}/g, MASK],
];

/**
 * Describes the error of a failed run for the job's record, as `Name [code]: first line of the message`. Everyone who
 * can read the backend or the dashboard sees that text, so whatever looks like a secret is replaced with `***`. The
 * stack, the cause and all other properties are left out. This function never throws.
 */
export function describeError(error: unknown, { includeMessage }: { readonly includeMessage: boolean }): string {
  try {
    if (!types.isNativeError(error) && !(error instanceof Error)) return `A value of type ${typeof error} was thrown`;
    const name = /^[A-Za-z][\w$]{0,59}$/.test(error.name) ? error.name : 'Error';
    const code = 'code' in error ? String(error.code) : '';
    const title = /^(?!undefined$|null$)(?:[A-Za-z_]{1,40}|[A-Z\d]{1,7})$/.test(code) ? `${name} [${code}]` : name;
    const message = includeMessage ? maskSecrets(getFirstLine(error.message)) : '';
    return truncate(message === '' ? title : `${title}: ${message}`);
  } catch {
    // A getter of the error has thrown, or its message is not a string.
    return 'Error';
  }
}

function getFirstLine(message: string): string {
  const [line = ''] = message.trimStart().split(/[\n\r\u2028\u2029]/, 1);
  // A word that is cut in two is dropped, because the patterns may not recognize the first half of a secret.
  const start =
    line.length > MAX_SEARCHED_LENGTH ? line.slice(0, line.lastIndexOf(' ', MAX_SEARCHED_LENGTH) + 1) : line;
  return start.replace(/\p{Cc}/gu, ' ').trim();
}

function maskSecrets(line: string): string {
  const withoutUrls = line.replace(/(?<=:\/\/)\S+/g, maskUrl);
  return REPLACEMENTS.reduce((text, [pattern, replacement]) => text.replace(pattern, replacement), withoutUrls);
}

/** Keeps only the hosts and ports of what follows `://`, or nothing if it is not clear which part is the host. */
function maskUrl(address: string): string {
  const [, user, hosts, path, punctuation] =
    /^([^/?#]*@)?((?:[\w.,-]|:\d{1,5}(?![\w-])|\[[\da-f:]+\])+)([/?#][^@]*?)?([.,:;)"'`]*)$/i.exec(address) ?? [];
  return hosts === undefined ? MASK : `${user ? `${MASK}@` : ''}${hosts}${path ? `/${MASK}` : ''}${punctuation}`;
}

function truncate(text: string): string {
  const characters = Array.from(text).slice(0, MAX_ERROR_BYTES);
  let result = text;
  while (Buffer.byteLength(JSON.stringify(result)) > MAX_ERROR_BYTES) {
    characters.pop();
    result = `${characters.join('')}…`;
  }
  return result;
}
