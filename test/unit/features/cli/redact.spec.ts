import { describe, expect, it } from '@jest/globals';
import { findSecrets, redact } from '../../../../lib/features/cli/redact.js';

describe('redact', () => {
  it.each([
    ['a password', 'redis://user:hunter2@host:6379/0', ['hunter2']],
    ['a password without a user', 'redis://:hunter2@host', ['hunter2']],
    ['a password without a scheme', 'user:hunter2@host', ['hunter2']],
    ['an encoded password', 'postgres://user:hun%2Fter%402@host/db', ['hun%2Fter%402', 'hun/ter@2']],
    ['a password with a broken encoding', 'mysql://user:hun%zz%2Fter@host/db', ['hun%zz%2Fter', 'hun%zz/ter']],
    ['a password with unencoded characters', 'mysql://user:h/u?n#t@e:r 2@host/db', ['h/u?n#t@e:r 2']],
    ['a password before a query with @', 'postgres://user:hunter2@host/db?user=a@b', ['hunter2']],
    ['a password before several hosts', 'zookeeper://user:hunter2@a:2181,b:2181/chroot', ['hunter2']],
    ['passwords in the query', 'postgres://host/db?password=hun+ter%21&sslPassword=other', ['hun ter!', 'other']],
    ['a token in the query', 'mongodb://host/?authMechanismProperties=SESSION:hunter2', ['SESSION:hunter2']],
  ])('hides %s', (_, url, secrets) => {
    for (const secret of secrets) expect(redact(`refused "${secret}"`, findSecrets(url))).toBe('refused "***"');
  });

  it('hides the credentials of any URL', () => {
    expect(redact('no proxy at http://user:p@ss/word@proxy:80 for a@b', [])).toBe(
      'no proxy at http://***@proxy:80 for a@b',
    );
  });

  it('hides all of a secret that contains another one', () => {
    expect(redact('hunter2 hunter hunter2', ['hunter', 'hunter2'])).toBe('*** *** ***');
  });

  it.each(['redis://host:6379/0', 'postgres://user@host:5432/db?sslmode=require', 'redis://user:@host', ''])(
    'finds no secret in "%s"',
    (url) => expect(findSecrets(url)).toEqual([]),
  );
});
