import { writeSync } from 'node:fs';
import { isMainThread, parentPort, Worker, workerData } from 'node:worker_threads';

/**
 * Kills this process if a test file makes no progress for `timeoutMs`. The timeout of jest cannot end an endless loop,
 * a blocking call or a file that hangs while it loads, so the timer runs in a thread of its own.
 */
export class Watchdog {
  #thread;

  constructor(testPath, timeoutMs) {
    this.#thread = new Worker(import.meta.filename, { workerData: { testPath, timeoutMs }, execArgv: [] });
    this.#thread.unref();
  }

  /** Restarts the timer. `activity` describes what the test file does now, for the message of a hang. */
  reportProgress(activity) {
    // oxlint-disable-next-line unicorn/require-post-message-target-origin -- This is a thread, not a window.
    this.#thread.postMessage(activity);
  }

  async stop() {
    await this.#thread.terminate();
  }
}

if (!isMainThread) {
  const { testPath, timeoutMs } = workerData;
  let activity = 'loading';
  const timer = setTimeout(() => {
    writeSync(2, `${testPath} has made no progress for ${timeoutMs} ms, so its process is killed. Last: ${activity}\n`);
    process.kill(process.pid, 'SIGKILL');
  }, timeoutMs);
  parentPort.on('message', (message) => {
    activity = message;
    timer.refresh();
  });
}
