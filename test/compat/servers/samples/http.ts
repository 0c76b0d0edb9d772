export interface HttpResponse {
  readonly status: number;
  readonly body: unknown;
  readonly headers: Headers;
}

/**
 * Sends a request on a connection of its own, because a server may close an idle one just when it is reused. Rejects
 * after two minutes.
 */
export function fetchOnce(url: string, init: RequestInit = {}): Promise<Response> {
  const headers = new Headers(init.headers);
  headers.set('connection', 'close');
  return fetch(url, { ...init, headers, signal: AbortSignal.timeout(100_000) });
}

/** Sends a request with an optional JSON body, and returns the JSON response. */
export async function send(
  method: string,
  url: string,
  content?: object,
  headers: Readonly<Record<string, string>> = {},
): Promise<HttpResponse> {
  const json = content && {
    body: JSON.stringify(content),
    headers: { 'content-type': 'application/json', ...headers },
  };
  const response = await fetchOnce(url, { method, headers, ...json });
  const text = await response.text();
  return { status: response.status, body: text === '' ? undefined : JSON.parse(text), headers: response.headers };
}
