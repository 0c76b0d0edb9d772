import { describe, expect, it } from '@jest/globals';
import { describeError, MAX_ERROR_BYTES } from '../../../../../lib/features/jobs/records/describe-error.js';

const describeWith = (properties: object): string => describeError(Object.assign(new TypeError('sesame'), properties));

describe('describeError', () => {
  it('has the name and the code, and neither the message nor another property', () => {
    expect(describeWith({})).toBe('TypeError');
    expect(describeWith({ code: 'ENETDOWN', cause: 'sesame', body: 'sesame' })).toBe('TypeError [ENETDOWN]');
    expect(describeWith({ code: 11000 })).toBe('TypeError [11000]');
  });

  it.each([undefined, null, 'sesame-1', 'a'.repeat(41), {}])('leaves out the code %j', (code) => {
    expect(describeWith({ code })).toBe('TypeError');
  });

  it.each([undefined, 'pwd=sesame', 'A'.repeat(61), { toString: () => 'Name' }])('replaces the name %j', (name) => {
    expect(describeWith({ name })).toBe('Error');
  });

  it('describes any thrown value', () => {
    expect(describeError('sesame')).toBe('A value of type string was thrown');
    expect(describeError({ message: 'sesame' })).toBe('A value of type object was thrown');
    expect(describeWith({ code: Object.create(null) })).toBe('Error');
  });

  it('returns at most MAX_ERROR_BYTES', () => {
    expect(describeWith({ name: 'A'.repeat(60), code: 'B'.repeat(40) })).toHaveLength(MAX_ERROR_BYTES);
  });
});
