/** Stands for the data access of the application. */
export abstract class BalancesRepository {
  abstract read(wallet: number): Promise<number>;
  abstract write(wallet: number, balance: number): Promise<void>;
}
