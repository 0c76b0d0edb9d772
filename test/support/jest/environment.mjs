import asyncHooks from 'node:async_hooks';
import { writeSync } from 'node:fs';
import { createRequire } from 'node:module';
import vm from 'node:vm';
import { TestEnvironment } from 'jest-environment-node';

/** The storages that the current test file has made. */
const storages = [];

class AsyncLocalStorage extends asyncHooks.AsyncLocalStorage {
  constructor(...args) {
    super(...args);
    storages.push(this);
  }
}
Object.defineProperty(asyncHooks, 'AsyncLocalStorage', { value: AsyncLocalStorage });

/**
 * The environment of jest for Node, without two things that make tests several times slower. It also ends a test file
 * that hangs, and fails one whose process exits.
 */
export default class Environment extends TestEnvironment {
  #testPath;
  #limits;
  #startTimes = new WeakMap();
  #hasHung = false;

  /**
   * Makes an ordinary global object. In that of jest, each use of a global such as `Map` or `Infinity` passes an
   * interceptor and a proxy.
   */
  constructor(config, context) {
    const { createContext } = vm;
    vm.createContext = () => createContext(vm.constants.DONT_CONTEXTIFY);
    try {
      super(config, context);
    } finally {
      vm.createContext = createContext;
    }
    this.#testPath = context.testPath;
    this.#limits = config.projectConfig.testEnvironmentOptions;
  }

  async setup() {
    await super.setup();
    // For CommonJS packages that require the ES modules of Nest, which Jest's own `require` refuses.
    this.global.requireOutsideJest = createRequire(import.meta.url);
    process.on('exit', this.#preventRetry);
  }

  /** Skips the rest of a file after a test has hung, because one bug could make each of its tests wait for its timeout. */
  handleTestEvent({ name, test }) {
    if (name === 'test_start') {
      this.#startTimes.set(test, performance.now());
      if (this.#hasHung) test.mode = 'skip';
    }
    if (name === 'test_done' && test.errors.length > 0) {
      this.#hasHung ||= performance.now() - this.#startTimes.get(test) >= (this.#limits.hangMs ?? Infinity);
    }
  }

  /**
   * Disables the storages of the file. Each file loads the library anew, and Node 20 visits every enabled storage for
   * every promise. So a worker would get slower with each file, and would keep all of them in memory.
   */
  async teardown() {
    for (const storage of storages.splice(0)) storage.disable();
    await super.teardown();
    process.off('exit', this.#preventRetry);
  }

  /** Jest silently runs a file again if its worker exits with an error code, but not if the worker is killed. */
  #preventRetry = (exitCode) => {
    if (exitCode === 0 || process.send === undefined) return;
    writeSync(2, `The process of ${this.#testPath} has exited with code ${exitCode}.\n`);
    process.kill(process.pid, 'SIGKILL');
  };
}
