// The tests in this folder use the globals of Vitest, as a project of `nest new` does. Jest runs them in this
// repository: see test/e2e/documentation/testing.spec.ts.
declare const it: typeof import('@jest/globals').it;
declare const expect: typeof import('@jest/globals').expect;
declare const afterEach: typeof import('@jest/globals').afterEach;
declare const vi: typeof import('@jest/globals').jest;
declare const describe: typeof import('@jest/globals').describe;
