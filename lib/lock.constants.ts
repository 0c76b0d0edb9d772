/**
 * The injection token of the name of a LockModule. It also identifies LockModules, because no other module provides it.
 *
 * @internal
 */
export const LOCK_MODULE_NAME = 'LOCK_MODULE_NAME';

/**
 * The injection token of the options of every LockModule. Override it in an end-to-end test, so that the options
 * factory is not called and needs no configuration:
 *
 * ```ts
 * builder.overrideProvider(LOCK_MODULE_OPTIONS).useValue({ backend: new TestingBackend() })
 * ```
 */
export const LOCK_MODULE_OPTIONS = 'LOCK_MODULE_OPTIONS';

/**
 * The metadata key that marks the LockService class. It is the same in every loaded copy of this package.
 *
 * @internal
 */
export const LOCK_SERVICE_METADATA = 'nestjs-locked:LockService';

/**
 * The name of a LockModule that does not set the `name` option.
 *
 * @internal
 */
export const DEFAULT_MODULE_NAME = 'default';
