import { classifyError, type NonRetryableErrors, TLS_ERROR_PATTERN } from '../cas/utils/classify-error.js';

/** The patterns match an error code of MongoDB or of Node, or a message of the driver. */
const PERMANENT_ERRORS: NonRetryableErrors = {
  config: [
    [/^18 |^8000 .*auth/i, 'login refused. Check the user name, the password and authSource'],
    [/^13 |^8000 user is not allowed/, 'permission denied. Give the user the role readWrite on the database'],
    [/^73 |^Database names cannot/, 'the name is invalid. Check the options database and collection'],
    [
      /^(85|86|121) /,
      'the collection was not made for locks. Set another name with the option collection, and --table in the CLI',
    ],
    [
      /^40228 /,
      'the collection has other documents. Set another name with the option collection, and --table in the CLI',
    ],
    // The code of this error is BadValue, which many other errors have too.
    [
      /cannot use 'j' option/,
      'the server has no journal, so a restart could lose held locks. Start it with --storageEngine wiredTiger, and ' +
        'without --nojournal',
    ],
    [TLS_ERROR_PATTERN, 'no TLS connection. Check the certificates, and the tls options of the URL'],
    [
      /^(Client must be connected|Topology is closed)/,
      'the client is not connected. Connect it first, and close it only after the last use of a lock',
    ],
  ],
  refused: [[/^14031 /, 'the disk of the server is full. It accepts no new claims until space is freed']],
};

/** Converts an error of the driver or of the server. See `classifyError`. */
export function classifyMongoError(error: unknown): Error {
  return classifyError('mongodb', PERMANENT_ERRORS, error);
}
