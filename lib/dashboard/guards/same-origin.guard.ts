import type { IncomingHttpHeaders } from 'node:http';

/** Returns why a POST is refused. Returns undefined if the page itself has sent it. */
export function refusalOf(headers: IncomingHttpHeaders): string | undefined {
  if (!isSameOrigin(headers)) {
    return 'Locks can be seen and freed only on the lock dashboard itself, and not from another origin.';
  }
  // A form of another site cannot send JSON without a CORS preflight.
  const isJson = /^application\/json\s*(;|$)/i.test(headers['content-type'] ?? '');
  return isJson ? undefined : 'The Content-Type must be application/json.';
}

/**
 * Returns whether a page of the same origin sent the request, by the headers of the browser. All data and all changes go
 * through it, so no other web site can read keys or free them, even if the application answers all origins (CORS) and the
 * guard knows people by their address. A request without these headers is rejected, because every browser sends one of
 * them with a POST.
 */
function isSameOrigin({ 'sec-fetch-site': site, origin, host }: IncomingHttpHeaders): boolean {
  // Only a browser can set this header. It compares the origins that it sees, even if a proxy changes `host`.
  if (site !== undefined) return site === 'same-origin';
  // Over plain HTTP from another machine, a browser sends only `origin`.
  return origin !== undefined && URL.canParse(origin) && new URL(origin).host === host;
}
