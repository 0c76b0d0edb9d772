import vm from 'node:vm';
import { TestEnvironment } from 'jest-environment-node';

/**
 * The environment of jest for Node, with an ordinary global object. In that of jest, each use of a global such as `Map` or
 * `Infinity` passes an interceptor and a proxy, which makes the simulations several times slower.
 */
export default class PlainGlobals extends TestEnvironment {
  constructor(config, context) {
    const { createContext } = vm;
    vm.createContext = () => createContext(vm.constants.DONT_CONTEXTIFY);
    try {
      super(config, context);
    } finally {
      vm.createContext = createContext;
    }
  }
}
