import TestRunner from 'jest-runner';

/** Runs the test files of its project one at a time. Jest starts one runner after the other, so no other file runs. */
export default class SerialRunner extends TestRunner {
  isSerial = true;
}
