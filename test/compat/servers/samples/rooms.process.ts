// Books overlapping times of one room with TypeORM, and repeats one request. Prints the responses and the bookings.
// A process, because Jest cannot load packages that need Nest 12 with `require`.
import 'reflect-metadata';
import { Global, Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { LockModule } from 'nestjs-locked';
import { fenceTableSql } from 'nestjs-locked/transactions';
import { DataSource } from 'typeorm';
import { Booking } from '../../../../docs/snippets/book-a-room/booking.entity.js';
import { BookingsService } from '../../../../docs/snippets/book-a-room/bookings.service.js';

const database = new DataSource({ type: 'mysql', url: process.argv[2]!, entities: [Booking], synchronize: true });
await database.initialize();
await database.query(fenceTableSql('mysql'));

@Global()
@Module({ providers: [{ provide: DataSource, useValue: database }], exports: [DataSource] })
class DatabaseModule {}

@Module({ imports: [DatabaseModule, LockModule.forRoot()], providers: [BookingsService] })
class AppModule {}

const app = await NestFactory.createApplicationContext(AppModule, { logger: ['error'] });
const at = (hour: number, minute: number): Date => new Date(Date.UTC(2030, 0, 1, hour, minute));
const book = (minute: number, key: string): Promise<string> =>
  app
    .get(BookingsService)
    .book(1, at(10, minute), at(12, minute), key)
    .then(
      (booking) => booking.key,
      (error: Error) => error.message,
    );

const responses = await Promise.all(Array.from({ length: 20 }, (_, n) => book(n, `client ${n}`)));
const booked = responses.find((response) => response.startsWith('client'))!;
const repeated = await book(Number(booked.replace('client ', '')), booked);
const bookings = await database.getRepository(Booking).count();
await app.close();
await database.destroy();
console.log(
  JSON.stringify({
    refused: responses.filter((response) => response !== booked),
    repeated: repeated === booked,
    bookings,
  }),
);
