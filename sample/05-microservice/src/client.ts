// Delivers three pieces of an item, and then tries to sell five pieces at the same time.
import { setTimeout } from 'node:timers/promises';
import { ClientProxyFactory, Transport } from '@nestjs/microservices';
import { lastValueFrom } from 'rxjs';

const options = { host: '127.0.0.1', port: Number(process.env.PORT ?? 3000) };
const client = ClientProxyFactory.create({ transport: Transport.TCP, options });
const count = () => lastValueFrom(client.send<number>('count', { itemId: 7 }));
const deliver = () => lastValueFrom(client.emit('delivered', { itemId: 7 }));
const sell = () => lastValueFrom(client.send<boolean>('sell', { itemId: 7, pieces: 1 }));

for (let delivery = 1; delivery <= 3; delivery += 1) {
  const before = await count();
  await deliver();
  // An event has no response, so the client asks until the piece is in stock.
  for (let attempt = 1; attempt <= 200 && (await count()) === before; attempt += 1) await setTimeout(50);
}

const results = await Promise.all(Array.from({ length: 5 }, sell));
console.log(`Sold: ${results.filter(Boolean).length} of 5. Left in stock: ${await count()}.`);
await client.close();
