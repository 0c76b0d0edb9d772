import type { IncomingHttpHeaders } from 'node:http';

/**
 * Checks that a POST request is a JSON request from the dashboard page itself. Returns the error message if it is not,
 * and undefined if the request is allowed.
 */
export function validateRequestOrigin(headers: IncomingHttpHeaders): string | undefined {
  if (!isSameOrigin(headers)) {
    return 'Locks can be seen and freed only on the lock dashboard itself, and not from another origin.';
  }
  // Require JSON, because another site cannot send that content type without a CORS preflight.
  const isJson = /^application\/json\s*(;|$)/i.test(headers['content-type'] ?? '');
  return isJson ? undefined : 'The Content-Type must be application/json.';
}

/**
 * Returns whether the browser headers show that a page of the same origin sent the request.
 *
 * All requests that read or change locks must pass this check. So no other website can read or release keys, even if
 * the application enables CORS for all origins and the dashboard guard authorizes users by IP address. A request with
 * neither `sec-fetch-site` nor `origin` is rejected, because every browser sends at least one of them with a POST.
 */
function isSameOrigin({ 'sec-fetch-site': site, origin, host }: IncomingHttpHeaders): boolean {
  // Scripts cannot set `sec-fetch-site`. The browser compares the origins itself, so the result is correct even if a
  // proxy rewrites `host`.
  if (site !== undefined) return site === 'same-origin';
  // Over plain HTTP to another machine, browsers send only the `origin` header.
  return origin !== undefined && URL.canParse(origin) && new URL(origin).host === host;
}
