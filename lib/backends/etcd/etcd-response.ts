import type { IncomingMessage } from 'node:http';
import { maskUserInfo, truncate } from '../../errors/messages.js';

/** The HTTP statuses with which a proxy reports a temporary problem. */
const TEMPORARY_STATUSES = new Set([408, 429, 500, 502, 503, 504]);
const PAYLOAD_TOO_LARGE = 413;
/** An error quotes only the start of a response, which may be a whole web page. */
const MAX_QUOTED_LENGTH = 200;

/** An error that etcd itself has sent. */
export class EtcdResponseError extends Error {
  constructor(
    message: string,
    readonly status: number,
  ) {
    super(message);
  }
}

/**
 * Reads a response of the JSON gateway and returns its body. For a stream, passes each line to `onMessage` instead.
 * Rejects if the response is an error, or does not come from etcd.
 *
 * @param redact Returns the part of the server's text that an error may contain.
 */
export async function readResponse(
  response: IncomingMessage,
  onMessage?: (message: never) => void,
  redact = (text: string): string => text,
): Promise<unknown> {
  const { statusCode = 0 } = response;
  const isStream = statusCode === 200 && onMessage !== undefined;
  let text = '';
  for await (const chunk of response.setEncoding('utf8')) {
    text += chunk as string;
    if (!isStream) continue;
    const lines = text.split('\n');
    text = lines.pop() ?? '';
    for (const line of lines) if (line !== '') onMessage(JSON.parse(line) as never);
  }
  if (isStream) throw new Error('the connection was closed');
  const body = parseJsonObject(text);
  // Every result of etcd has a header. Without this check, the `{}` of another server would mean that a key is free.
  if (statusCode === 200 && body['header'] !== undefined) return body;
  const { code, message } = body;
  if (typeof code === 'number' && typeof message === 'string') throw new EtcdResponseError(redact(message), statusCode);
  if (statusCode === PAYLOAD_TOO_LARGE) throw new Error('the request is too large for a proxy');
  const description = `HTTP status ${statusCode}: ${truncate(maskUserInfo(redact(text)).trim(), MAX_QUOTED_LENGTH)}`;
  const isTemporary = TEMPORARY_STATUSES.has(statusCode) || statusCode > 504;
  throw new Error(isTemporary ? description : `unexpected response with ${description}`);
}

/** Returns the fields of a JSON object, or no fields if the text is anything else. */
export function parseJsonObject(text: string): Readonly<Record<string, unknown>> {
  try {
    return { ...JSON.parse(text) };
  } catch {
    return {};
  }
}
