import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { expect, it } from '@jest/globals';

const LOADER = new URL('../../../support/processes/typescript.mjs', import.meta.url).href;
const MESSAGES = new URL('../../../../lib/errors/messages.ts', import.meta.url).href;

it('maskUserInfo takes a word of 5 MB when V8 no longer optimizes regular expressions, as in a long process', async () => {
  const program = `
    import { maskUserInfo } from ${JSON.stringify(MESSAGES)};
    console.log(maskUserInfo('redis://' + 'a'.repeat(5_000_000) + '@host'));
  `;
  const args = ['--no-regexp-optimization', '--import', LOADER, '--input-type=module', '--eval', program];
  expect((await promisify(execFile)(process.execPath, args)).stdout).toBe('redis://***@host\n');
});
