import { fork } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { MessageChannel, Worker } from 'node:worker_threads';
import type { WorkerOptions } from './box-office.process.js';
import { type Channel, createThreadChannel, createProcessChannel } from './channel.js';
import { shareSeats } from './remote-seat.store.js';
import { type Address, loadSharedBackend } from './shared-backend.js';
import { type RunningSale } from './start-sale.js';
import { SeatStore } from './seat.store.js';

/** One of the processes or threads that sell tickets. It ends when its channel is closed. */
interface SaleWorker {
  readonly channel: Channel;
  readonly ended: Promise<unknown>;
}

const SCRIPT = join(import.meta.dirname, 'box-office.process.js');

/**
 * Starts the application in `count` processes, or in threads if only threads can share the backend. They share only the
 * seats and the locks. The locks are on the server at `serverUrl`, or else on a temporary one.
 */
export async function startProcesses(backend: string, count: number, serverUrl?: string): Promise<RunningSale> {
  const { start, threads } = await loadSharedBackend(backend);
  const { address, stop } =
    serverUrl === undefined ? await start() : { address: serverUrl, stop: async () => undefined };
  const saleWorkers: SaleWorker[] = [];
  const close = async (): Promise<void> => {
    for (const { channel } of saleWorkers) channel.close();
    await Promise.all(saleWorkers.map(({ ended }) => ended));
    await stop();
  };
  try {
    const seats = new SeatStore();
    const urls = await Promise.all(
      Array.from({ length: count }, () => {
        const saleWorker = threads ? startThread(backend, address) : startProcess(backend, address);
        saleWorkers.push(saleWorker);
        shareSeats(seats, saleWorker.channel);
        return waitForUrl(saleWorker);
      }),
    );
    return { urls, close };
  } catch (error) {
    await close();
    throw error;
  }
}

function startProcess(name: string, address: Address): SaleWorker {
  const child = fork(SCRIPT, [name, String(address)]);
  return { channel: createProcessChannel(child), ended: once(child, 'exit') };
}

function startThread(name: string, address: Address): SaleWorker {
  const { port1, port2 } = new MessageChannel();
  const workerData: WorkerOptions = { name, address, port: port2 };
  const worker = new Worker(SCRIPT, { workerData, transferList: [port2] });
  return { channel: createThreadChannel(port1), ended: once(worker, 'exit') };
}

async function waitForUrl({ channel, ended }: SaleWorker): Promise<string> {
  const url = new Promise<string>((resolve) => {
    channel.onMessage((message) => {
      const { url } = message as { url?: string };
      if (url !== undefined) resolve(url);
    });
  });
  const died = ended.then(() => Promise.reject(new Error('a process of the sale did not start')));
  died.catch(() => undefined);
  return Promise.race([url, died]);
}
