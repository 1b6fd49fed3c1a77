/**
 * A subscriber that remembers its offset: it handles the events that it missed, then new ones, each
 * exactly once.
 *
 *     node live_subscription.ts [ADDRESS [TOKEN CA_FILE]]
 */

import { Client, DataClass } from '@kimberlite/client';
import { fromArguments } from './arguments.ts';

interface Order {
  item: string;
  lastOfDay?: boolean;
}

/** Where to continue. The commit time reveals a restore from an older copy. */
interface Progress {
  fromOffset: number;
  lastTimestampNs: bigint;
}

await using client = await Client.connect(fromArguments());
const orders = await client.createStream('orders', DataClass.NonPHI);

async function order(...items: Order[]): Promise<number> {
  return client.append(
    orders,
    items.map((item) => JSON.stringify(item)),
  );
}

/** Handles a day's orders as they arrive; returns where the next day begins. */
async function followDay(from: Progress): Promise<Progress> {
  let next = from;
  await using subscription = await client.subscribe(orders, from);
  for await (const event of subscription) {
    const { item, lastOfDay } = JSON.parse(event.data.toString()) as Order;
    console.log(`order ${event.offset}: ${item}`);
    next = { fromOffset: event.offset + 1, lastTimestampNs: event.timestampNs };
    if (lastOfDay === true) {
      break;
    }
  }
  return next;
}

// Some orders exist already, others arrive while they are handled.
const begin = await order({ item: 'bandages' }, { item: 'gloves' });
const monday = followDay({ fromOffset: begin, lastTimestampNs: 0n });
await order({ item: 'masks' });
await order({ item: 'syringes', lastOfDay: true });
const nextDay = await monday;

// Store both numbers, in a file or in another stream, to continue at any time.
console.log(`closed; the next day begins at ${nextDay.fromOffset}`);
await order({ item: 'thermometers', lastOfDay: true });
const end = await followDay(nextDay);
console.log(`${end.fromOffset - begin} orders, none left out and none twice`);
