const LONG_PREFIX = 'long'.repeat(255);

/** Distinct keys that some stores treat as special, or confuse with each other. */
export const edgeCaseKeys: readonly string[] = [
  // Properties that every object inherits, and strings that look like values of other types.
  ...['__proto__', 'constructor', 'hasOwnProperty', 'toString', 'null', 'undefined', 'NaN', '0', '-1', '00'],
  // NUL, which ends a string in C, and its escapes.
  ...['\0', 'a\0', 'a\0b', '\\0', '%00', '\\u0000', '\u2400', 'a', 'ab'],
  // Control characters and line breaks.
  ...['\n', '\r', '\r\n', '\t', '\x7f', 'a\nb', 'a\r\nb', 'a\\nb', '\u2028', '\u0085'],
  // Several kinds of spaces at either end.
  ...[' ', '  ', 'a ', ' a', 'a  ', 'a\u00a0', 'a\u200b', '\ufeffa', 'a\ufeff'],
  // Paths, and escapes of their separator.
  ...['/', '//', '.', '..', './a', '../a', '/a', 'a/', 'a//b', 'a/b', 'a/./b', 'a%2Fb', 'a%2fb', 'a%252Fb', 'a\\/b'],
  ...['a\u2044b', '\\', '\\\\', 'C:\\a', '~', 'zookeeper', 'a:b', 'a::b', ':', '#a', 'a?b=c&d', 'a+b', 'a%20b', 'a b'],
  // Hash tags of Redis Cluster, and special characters of glob, regular expression and LIKE patterns.
  ...[
    '{',
    '}',
    '{}',
    '{a}',
    '{a}b',
    '{b}a',
    '{{a}}',
    '*',
    '?',
    '[a]',
    '[',
    ']',
    '[^a]',
    'a*',
    '^a$',
    '.*',
    '$',
    '_',
    '%',
  ],
  // Characters that SQL, shells and HTML interpret.
  ...['"', "'", '`', "a'b", "a''b", '";--', "';DROP TABLE a;--", '/* a */', '${a}', '$1', '<a>', '&amp;', '()', ','],
  // Pairs of keys whose hashes collide in Java's hashCode, CRC-32, FNV-1a, FNV-1, and two of Bernstein's hashes.
  ...['Aa', 'BB', 'plumless', 'buckeroo', 'costarring', 'liquid', 'creamwove', 'quists', 'hetairas', 'mentioner'],
  ...['haggadot', 'loathsomenesses'],
  // Letters that differ only in case or in their normal form, and letters that look the same.
  ...['A', 'AB', 'aB', 'i', 'I', '\u0131', '\u0130', 'ss', '\u00df', 'k', 'K', '\u212a', 'fi', '\ufb01', '\u0430'],
  ...['\u00e9', 'e\u0301', 'e', '\u00c5', '\u212b', 'A\u030a', '\uac00', '\u1100\u1161'],
  // Characters beyond the basic plane, and text that is written from right to left.
  ...[
    '\u{1f512}',
    '\u{1f513}',
    '\u{1f512}\ufe0f',
    '\u{1f468}\u200d\u{1f469}',
    '\u65e5\u672c',
    '\u05d0\u05d1',
    '\u202ea',
  ],
  // The last code points of the first and the last Unicode plane, and the code points on either side of the surrogates.
  ...['\uffff', '\u{10ffff}', '\ud7ff', '\ue000'],
  // The longest keys, with 1024 bytes, and keys that differ only at the end.
  ...[
    `${LONG_PREFIX}abcd`,
    `${LONG_PREFIX}abce`,
    `${LONG_PREFIX}abcD`,
    `${LONG_PREFIX}abc`,
    `${LONG_PREFIX}abc `,
    `${LONG_PREFIX}\u{1f512}`,
    `${LONG_PREFIX}\u{1f513}`,
  ],
  ...['\u{1f512}'.repeat(256), `${'\u{1f512}'.repeat(255)}\u{1f513}`, '\0'.repeat(1024), '/'.repeat(1024)],
];
