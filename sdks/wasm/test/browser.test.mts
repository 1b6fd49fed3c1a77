/** Tests the package in a page of a real browser, with a real server over ws and wss. */

import assert from 'node:assert/strict';
import { after, before } from 'node:test';
import type { Page } from 'playwright-core';
import type * as Package from '../dist/index.js';
import { Server, TOKEN, rejectingAddress } from './server.mjs';
import { Site } from './site.mjs';
import { test } from '../../typescript/test/harness.mjs';

const EXAMPLES = new URL('../../../examples/wasm', import.meta.url).pathname;
let site: Site;

before(async () => {
  site = await Site.open(new URL('..', import.meta.url).pathname);
});

after(async () => {
  await site[Symbol.asyncDispose]();
});

/** Opens an empty page with the package as the global `kimberlite`. */
async function newPage(): Promise<Page> {
  const page = await site.page('');
  await page.addScriptTag({
    type: 'module',
    content: `import * as kimberlite from '/dist/index.js'; globalThis.kimberlite = kimberlite;`,
  });
  await page.waitForFunction(() => 'kimberlite' in globalThis);
  return page;
}

declare global {
  var kimberlite: typeof Package;
}

for (const tls of [false, true]) {
  test(`a page appends, reads, follows and queries over ${tls ? 'wss' : 'ws'}`, async () => {
    await using server = await Server.start(tls);
    const page = await newPage();
    const result = await page.evaluate(async (options) => {
      const { Client, DataClass } = kimberlite;
      const client = await Client.connect(options);
      const visits = await client.createStream('visits', DataClass.PHI);
      const texts = ['{"patient": 7}', '{"patient": 9}'];
      const { position } = await client.appendResult(visits, texts);
      await client.append(visits, ['{"patient": 7}']);
      const subscription = await client.subscribe(visits, { fromOffset: 1 });
      const [live] = await subscription.nextEvents();
      subscription.close();
      const sql = "SELECT count(*) AS n FROM visits WHERE data ->> '$.patient' = ?";
      const now = await client.query<{ n: number }>(sql, [7]);
      const then = await client.queryAt<{ n: number }>(sql, [7], { position });
      const { valid, count } = await client.verifyLocally(visits);
      await client.disconnect();
      return {
        live: `${live?.offset} ${live?.data}`,
        now: now[0]?.n,
        then: then[0]?.n,
        valid,
        count,
      };
    }, server.options);
    assert.deepEqual(result, { live: '1 {"patient": 9}', now: 2, then: 1, valid: true, count: 3 });
    await page.close();
  });
}

test('a page continues after its server was restarted', async () => {
  await using server = await Server.start();
  const page = await newPage();
  await page.evaluate(async (options) => {
    const client = await kimberlite.Client.connect(options);
    const stream = await client.createStream('live', kimberlite.DataClass.NonPHI);
    const subscription = await client.subscribe(stream);
    const seen: string[] = [];
    Object.assign(globalThis, { seen, write: (text: string) => client.append(stream, [text]) });
    void (async () => {
      for await (const event of subscription) {
        seen.push(`${event.offset} ${event.data}`);
      }
    })();
  }, server.options);
  const write = (text: string): Promise<unknown> =>
    page.evaluate((event) => (globalThis as unknown as Writer).write(event), text);
  for (const round of ['first', 'second', 'third']) {
    await write(round);
    await server.stop();
    await server.start();
  }
  await write('last');
  await page.waitForFunction(() => (globalThis as unknown as Writer).seen.length === 4);
  const seen = await page.evaluate(() => (globalThis as unknown as Writer).seen);
  assert.deepEqual(seen, ['0 first', '1 second', '2 third', '3 last']);
  await page.close();
});

test('the example page appends, follows and draws', async () => {
  await using server = await Server.start();
  await using examples = await Site.open(EXAMPLES);
  const parameters = `address=${server.address}&token=${TOKEN}`;
  const page = await examples.page(`live_subscription.html?${parameters}`);
  await page.selectOption('#ward', 'Surgery');
  await page.click('text=Admit a patient');
  await page.locator('#tail tr').filter({ hasText: '"ward":"Surgery"' }).waitFor();
  await page.locator('#chart text').filter({ hasText: 'Surgery' }).waitFor();
  await page.click('#many');
  await page.locator('#state').filter({ hasText: '100,001 events' }).waitFor();
  await page.locator('#chart text').filter({ hasText: '25,001' }).waitFor();
  // The first moment of the page, when there was at most one patient.
  await page.locator('#moment').fill('0');
  await page.locator('#when').filter({ hasNotText: 'now' }).waitFor();
  const { KIMBERLITE_SCREENSHOT: path } = process.env;
  if (path !== undefined) {
    await page.screenshot({ path });
  }
  assert.ok((await page.locator('#chart rect').count()) <= 1);
  await page.close();
});

interface Writer {
  seen: string[];
  write: (text: string) => Promise<number>;
}

test('a hidden page uploads without timers', async () => {
  await using server = await Server.start();
  const page = await newPage();
  const offsets = await page.evaluate(async (options) => {
    // Browsers delay the timers of hidden pages; those of this copy of the package never fire.
    Object.assign(globalThis, { setTimeout: () => 0 });
    const copy = '/dist/index.js?without-timers';
    const { Client } = (await import(copy)) as typeof Package;
    const client = await Client.connect(options);
    const stream = await client.createStream('uploads', kimberlite.DataClass.NonPHI);
    await client.append(stream, ['before']);
    Object.defineProperty(document, 'visibilityState', { get: () => 'hidden' });
    const event = new Uint8Array(1 << 20);
    const appends = Array.from({ length: 12 }, () => client.append(stream, [event]));
    return (await Promise.all(appends)).map(Number);
  }, server.options);
  assert.deepEqual(
    offsets,
    Array.from({ length: 12 }, (_, index) => index + 1),
  );
  await page.close();
});

test('the error for an unreachable server names it', async () => {
  const page = await newPage();
  const address = await rejectingAddress();
  const message = await page.evaluate(
    (options) => kimberlite.Client.connect(options).then(String, String),
    { addresses: [address], tenantId: 1, connectTimeoutMs: 120_000 },
  );
  assert.match(message, new RegExp(`CONNECTION_FAILED.*ws://${address}`, 's'));
  await page.close();
});
