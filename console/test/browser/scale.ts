/** The page's work does not grow with the database. KIMBERLITE_LONG=1 selects the full size. */

import { DataClass } from '@kimberlite/wasm';
import assert from 'node:assert/strict';
import { Server } from '../servers.js';
import { test } from '../shared.js';
import { User } from '../user.js';

const [STREAMS, EVENTS] =
  process.env['KIMBERLITE_LONG'] === '1' ? [100_000, 10_000_000] : [200, 20_000];

const range = (length: number): number[] => Array.from({ length }, (_, index) => index);
const name = (index: number): string => `device-${String(index).padStart(6, '0')}`;

/** Runs a step, checks how much it loads and renders, and prints its duration. */
async function bounded(user: User, step: string, work: () => Promise<void>): Promise<void> {
  const [startMs, startBytes] = [performance.now(), user.receivedBytes];
  await work();
  const bytes = user.receivedBytes - startBytes;
  console.log(`${step}: ${Math.round(performance.now() - startMs)} ms, ${bytes} bytes`);
  assert(bytes > 0 && bytes < 1 << 20);
  assert((await user.page.locator('*').count()) < 1000);
}

test(`${STREAMS} streams are paged and searched on the server`, async () => {
  await using server = new Server();
  await server.startDev();
  const client = await server.connect();
  for (let first = 0; first < STREAMS; first += 200) {
    await Promise.all(
      range(200).map((n) => client.createStream(name(first + n), DataClass.NonPHI)),
    );
  }
  await using user = await User.signIn(server);
  await user.sees(name(0));
  await bounded(user, 'next page of streams', async () => {
    await user.press('Next');
    assert.deepEqual(
      (await user.rows('Streams')).map((row) => row[0]),
      range(50).map((n) => name(50 + n)),
    );
  });
  await bounded(user, 'search', async () => {
    await user.enter(
      'Search by name',
      name(STREAMS - 1)
        .slice(3)
        .toUpperCase(),
    );
    await user.sees(name(STREAMS - 1));
  });
  await user.enter('Search by name', '%');
  await user.sees('No streams match');
});

test(`${EVENTS} events are paged, tailed and queried in bounded steps`, async () => {
  await using server = new Server();
  await server.startDev();
  const client = await server.connect();
  const stream = await client.createStream('readings', DataClass.PHI);
  await client.append(
    stream,
    range(60).map((n) => ({ subject: 'patient/1', data: String(n) })),
  );
  const batch = range(20_000).map(String);
  for (let count = 60; count < EVENTS; count += batch.length) {
    await client.append(stream, batch.slice(0, EVENTS - count));
  }
  await using user = await User.signIn(server);
  const startsAt = async (offset: number): Promise<void> => {
    assert.deepEqual(
      (await user.rows('Events')).map((row) => Number(row[0])),
      range(50).map((n) => offset - n),
    );
  };
  await bounded(user, 'newest events', () =>
    user.press('readings').then(() => startsAt(EVENTS - 1)),
  );
  await bounded(user, 'older events', () => user.press('Next').then(() => startsAt(EVENTS - 51)));
  await bounded(user, 'jump', () => user.enter('Up to offset', '5000').then(() => startsAt(5000)));
  await user.press('Live tail');
  await user.sees(/^Live$/);
  await bounded(user, 'live tail of a burst', async () => {
    await client.append(stream, batch);
    await client.append(stream, [...batch, 'end of the burst']);
    await user.sees('end of the burst');
  });
  await user.screenshot('live');
  await bounded(user, 'two pages of a timeline', async () => {
    await user.findSubject('patient/1');
    await user.press('Next');
    assert.deepEqual(
      (await user.rows('Timeline')).map((row) => Number(row[4])),
      range(10).reverse(),
    );
  });
  await bounded(user, 'SELECT *', async () => {
    await user.press('SQL');
    await user.query('SELECT * FROM readings');
    await user.sees('Only the first 10,000 rows');
  });
});
