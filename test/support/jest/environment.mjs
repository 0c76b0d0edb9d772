import asyncHooks from 'node:async_hooks';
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

/** The environment of jest for Node, without two things that make tests several times slower. */
export default class FastEnvironment extends TestEnvironment {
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
  }

  /**
   * Disables the storages of the file. Each file loads the library anew, and Node 20 visits every enabled storage for
   * every promise. So a worker would get slower with each file, and would keep all of them in memory.
   */
  async teardown() {
    for (const storage of storages.splice(0)) storage.disable();
    await super.teardown();
  }
}
