/** Stands for the data access of the application. */
export abstract class BalancesRepository {
  abstract read(wallet: string): Promise<number>;
  abstract write(wallet: string, balance: number): Promise<void>;
}
