/**
 * A library that opens transactions, and propagates them to the queries of the application. The `TransactionHost` of
 * `@nestjs-cls/transactional` has these members.
 */
export interface TransactionHostLike {
  /**
   * The ORM's object for the transaction of the calling code, such as an `EntityManager`. Outside a transaction, it is
   * the ORM's ordinary client, or nothing with MongoDB. It is read again for each statement of the fence.
   */
  readonly tx: unknown;
  /** Returns whether the calling code is inside an open transaction. Those of concurrent code do not count. */
  isTransactionActive(): boolean;
  /**
   * Runs `body` in a new transaction. It must commit if `body` resolves, and roll back if `body` rejects.
   *
   * @param options The options of the transaction, such as `isolationLevel`, in the form that the ORM takes. They must
   * be passed on to it.
   */
  withTransaction<T>(options: object, body: () => Promise<T>): Promise<T>;
}
