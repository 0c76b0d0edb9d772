export interface Answer {
  readonly status: number;
  readonly body: unknown;
  readonly headers: Headers;
}

/** Sends a request with an optional JSON body, and returns the JSON response. Rejects after 30 s. */
export async function send(
  method: string,
  url: string,
  content?: object,
  headers: Readonly<Record<string, string>> = {},
): Promise<Answer> {
  const json = content && {
    body: JSON.stringify(content),
    headers: { 'content-type': 'application/json', ...headers },
  };
  const response = await fetch(url, { method, signal: AbortSignal.timeout(30_000), headers, ...json });
  const text = await response.text();
  return { status: response.status, body: text === '' ? undefined : JSON.parse(text), headers: response.headers };
}
