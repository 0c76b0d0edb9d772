import type { Connection } from 'mongoose';
import { fence } from 'nestjs-locked/transactions';

export async function fenceMongoose(connection: Connection): Promise<void> {
  await connection.transaction((session) => fence(session, { database: connection }));
  // @ts-expect-error: a session does not tell the database
  await connection.transaction((session) => fence(session));
}
