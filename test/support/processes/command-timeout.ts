/**
 * The time after which a test kills a program that it has started. It is a little shorter than the timeout of the test,
 * so that the test can still show the output of the program.
 */
export const COMMAND_TIMEOUT_MS = Number(process.env['TEST_TIMEOUT_MS']) - 10_000;
