/** Injection token of the name of a LockModule. No other module has it. */
export const LOCK_MODULE_NAME = 'LOCK_MODULE_NAME';

/**
 * Injection token of the options of all LockModules. Override it in an end-to-end test, so that the options factory does
 * not run and needs no settings: `.overrideProvider(LOCK_MODULE_OPTIONS).useValue({ backend: new TestingBackend() })`.
 */
export const LOCK_MODULE_OPTIONS = 'LOCK_MODULE_OPTIONS';

/** Marks the class LockService of each copy of this package. */
export const LOCK_SERVICE = 'nestjs-locked:LockService';

/** Name of a LockModule without the option `name`. */
export const DEFAULT_NAME = 'default';
