import 'reflect-metadata';
import { isMainThread, type MessagePort, workerData } from 'node:worker_threads';
import { type Channel, createThreadChannel, createProcessChannel } from './channel.js';
import { RemoteSeatStore } from './remote-seat.store.js';
import { type Address, loadSharedBackend } from './shared-backend.js';
import { startSale } from './start-sale.js';

export interface WorkerOptions {
  readonly name: string;
  readonly address: Address;
  readonly port: MessagePort;
}

/** One of several processes or threads that sell the same seats. It gets the name and the address of the backend. */
const { name, address, channel } = isMainThread ? connectAsProcess() : connectAsThread(workerData as WorkerOptions);
const shared = await loadSharedBackend(name);
const sale = await startSale({ backend: shared.connect(address), seats: new RemoteSeatStore(channel) });
channel.onEnd(() => void sale.close());
channel.send({ url: sale.urls[0] });

function connectAsProcess(): { name: string; address: Address; channel: Channel } {
  const [, , name, address] = process.argv;
  return { name: name!, address: address!, channel: createProcessChannel(process) };
}

function connectAsThread({ name, address, port }: WorkerOptions): { name: string; address: Address; channel: Channel } {
  return { name, address, channel: createThreadChannel(port) };
}
