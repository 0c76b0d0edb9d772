/** Stands for the work of the application. */
export abstract class CustomersService {
  abstract sync(customerId: number): Promise<void>;
}
