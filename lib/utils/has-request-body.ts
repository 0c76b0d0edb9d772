/** Returns whether the headers of an HTTP request announce a body. */
export function hasRequestBody(headers: Readonly<Record<string, unknown>>): boolean {
  return Number(headers['content-length']) > 0 || 'transfer-encoding' in headers;
}
