/**
 * Splits a URL into the scheme with the credentials, the hosts, the path and the query, where the driver does. The
 * class `URL` cannot be used, because it refuses a list of hosts.
 */
const URL_PARTS = /^([^/]*\/\/(?:[^@]*@)?)([^/?#]*)([^?#]*)([^#]*)/;

/** Returns whether the URL names a database. If it does not, the driver uses the database `test`. */
export function hasDatabase(url: string): boolean {
  const [, , , path = '', query = ''] = URL_PARTS.exec(url) ?? [];
  return path.length > 1 || /[?&]dbName=[^&]/i.test(query);
}

/** Returns the URL with these hosts after its own. The driver ignores a host that occurs twice. */
export function appendHosts(url: string, hosts: readonly string[]): string {
  const [, start = '', ownHosts = ''] = URL_PARTS.exec(url) ?? [];
  return `${start}${[ownHosts, ...hosts].join(',')}${url.slice(start.length + ownHosts.length)}`;
}
