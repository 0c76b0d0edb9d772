/** The seed of this run of `npm run test:stress`. It is new in each run, unless the variable `SEED` is set. */
export const SEED = Number(process.env['SEED']);

if (!Number.isSafeInteger(SEED) || SEED < 1) throw new Error('The variable SEED must be a whole number from 1.');
