/**
 * The site in Chromium, opened from its folder.
 *
 * npm run emit:test && node build/browser.test.js CHROMIUM SITE ADDRESS TOKEN
 */

import assert from 'node:assert/strict';
import { readFileSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import { after } from 'node:test';
import { pathToFileURL } from 'node:url';
import { type Page, chromium } from 'playwright-core';
import { test } from '../../sdks/typescript/test/harness.mjs';

const [executablePath, folder, address, token] = process.argv.slice(2);
assert(executablePath && folder && address && token, 'arguments: CHROMIUM SITE ADDRESS TOKEN');
const root = pathToFileURL(join(folder, '/'));
const version = readdirSync(folder).find((name) => /^\d+\.\d+\.\d+/.test(name));
assert(version, `${folder} has no folder of a version`);
const site = new URL(`${version}/`, root);
// The pages need no emulated graphics card.
const args = ['--disable-gpu', '--disable-software-rasterizer'];
const browser = await chromium.launch({ executablePath, args });
after(() => browser.close());

/** Runs `steps` as a new visitor. No script may fail or ask another host. */
function visit(name: string, steps: (page: Page) => Promise<void>): void {
  test(name, async () => {
    await using context = await browser.newContext({
      viewport: { width: 1280, height: 720 },
      reducedMotion: 'reduce',
    });
    // A busy machine takes its time.
    context.setDefaultTimeout(120_000);
    const problems: string[] = [];
    context.on('weberror', (error) => problems.push(String(error.error())));
    await context.route(/^https?:/, (route) => {
      problems.push(route.request().url());
      return route.abort();
    });
    await steps(await context.newPage());
    assert.deepEqual(problems, []);
  });
}

/** The label of the open tab in each set. */
function chosen(page: Page): Promise<(string | undefined)[]> {
  return page
    .locator('.tabbed-set > input:checked')
    .evaluateAll((inputs: HTMLInputElement[]) => inputs.map((i) => i.labels?.[0]?.textContent));
}

visit('the chosen language stays, in every set of tabs and on other pages', async (page) => {
  await page.goto(new URL('guides/transactions.html', site).href);
  assert.deepEqual(new Set(await chosen(page)), new Set(['Python']));
  await page.locator('.tabbed-labels').first().getByText('C#', { exact: true }).click();
  for (const path of ['', 'guides/attributes.html', 'index.html', 'quickstart.html']) {
    if (path) await page.goto(new URL(path, site).href);
    assert.deepEqual(new Set(await chosen(page)), new Set(['C#']), path);
  }
  assert(await page.getByRole('link', { name: 'Quickstart.cs' }).isVisible());
});

visit("a link into one language's quickstart opens its tab, which stays", async (page) => {
  await page.goto(new URL('quickstart.html#wasm-the-token', site).href);
  await page.locator('#wasm-the-token').waitFor();
  assert.deepEqual(await chosen(page), ['Browsers']);
  await page.goto(new URL('guides/transactions.html', site).href);
  assert.deepEqual(new Set(await chosen(page)), new Set(['TypeScript']));
  await page.goto(new URL('quickstart.html#java', site).href);
  await page.goto(new URL('guides/transactions.html', site).href);
  assert.deepEqual(new Set(await chosen(page)), new Set(['Java']));
  await page.goto(new URL('quickstart.html', site).href);
  await page.locator('.tabbed-labels').first().getByText('Browsers').click();
  await page.goto(new URL('guides/transactions.html', site).href);
  assert.deepEqual(new Set(await chosen(page)), new Set(['TypeScript']));
});

visit('the root leads to the start page, whose search finds an error', async (page) => {
  await page.goto(new URL('index.html', root).href, { waitUntil: 'commit' });
  await page.waitForURL(new URL('index.html', site).href);
  await page.locator('.md-search__button').click();
  await page.getByPlaceholder('Search').fill('PRODUCER_EXPIRED');
  await page.locator('li a[href*="errors/PRODUCER_EXPIRED.html"]:visible').first().click();
  await page.getByRole('heading', { name: 'What to do' }).waitFor();
});

visit('an error has an address without a version', async (page) => {
  await page.goto(new URL('errors/STREAM_NOT_FOUND.html', root).href, { waitUntil: 'commit' });
  await page.waitForURL(new URL('errors/STREAM_NOT_FOUND.html', site).href);
  await page.getByText('error 4', { exact: true }).waitFor();
});

visit('dark mode stays, and pages fit a phone', async (page) => {
  await page.goto(new URL('references.html', site).href);
  await page.getByTitle('Switch to dark mode').click();
  await page.setViewportSize({ width: 360, height: 740 });
  for (const path of ['index.html', 'quickstart.html', 'sdk.html', 'live.html', 'verify.html']) {
    await page.goto(new URL(path, site).href);
    assert.equal(await page.locator('body').getAttribute('data-md-color-scheme'), 'slate');
    assert((await page.evaluate(() => document.documentElement.scrollWidth)) <= 360, path);
  }
});

visit('the live example appends, follows, queries the past and verifies', async (page) => {
  const press = (name: string): Promise<void> => page.getByRole('button', { name }).click();
  await page.goto(new URL('live.html', site).href);
  await page.getByLabel('Address').fill(address);
  await page.getByLabel('Token').fill('another');
  await press('Connect');
  await page.locator('#state a[href="errors/AUTH_FAILED.html"]').waitFor();
  await page.getByLabel('Token').fill(token);
  await press('Connect');
  for (const reason of ['check-up', '<i>fracture</i>']) {
    await page.getByLabel('Reason for a visit').fill(reason);
    await press('Append');
    await page.locator('#events').getByText(reason).waitFor();
    await page.locator('#counts').getByText(reason).waitFor();
  }
  await page.locator('#moment').fill('0');
  await page.locator('#shown').getByText('event 0').waitFor();
  assert.deepEqual(await page.locator('#counts li').allTextContents(), ['1check-up']);
  await press('Verify the chain');
  await page.getByText('The chain of 2 events is valid').waitFor();
});

visit('the live example says when the server goes and returns', async (page) => {
  const sockets: { close(): Promise<void> }[] = [];
  let isReachable = true;
  await page.routeWebSocket(/./, (socket) => {
    sockets.push(socket);
    if (isReachable) socket.connectToServer();
    else void socket.close();
  });
  await page.goto(new URL('live.html', site).href);
  await page.getByLabel('Address').fill(address);
  await page.getByLabel('Token').fill(token);
  await page.getByRole('button', { name: 'Connect' }).click();
  await page.getByText('Connected to').waitFor();
  isReachable = false;
  await Promise.all(sockets.map((socket) => socket.close()));
  await page.getByText('The server does not answer').waitFor();
  isReachable = true;
  await page.getByText('Connected to').waitFor();
});

const fixture = (name: string): string =>
  readFileSync(new URL(`../../test-fixtures/proofs/${name}`, import.meta.url), 'utf8');

async function trust(page: Page): Promise<void> {
  await page.getByLabel('Public key').fill(fixture('sign.pub'));
  await page.getByLabel('Origin').fill(fixture('visits.checkpoint').split('\n')[0] ?? '');
}

visit('a dropped proof needs its key and origin, and its data stays text', async (page) => {
  await page.goto(new URL('verify.html', site).href);
  const dataTransfer = await page.evaluateHandle((text) => {
    const transfer = new DataTransfer();
    transfer.items.add(new File([text], '<i>visit</i>.tlog-proof'));
    return transfer;
  }, fixture('visit.tlog-proof'));
  await page.dispatchEvent('#drop', 'drop', { dataTransfer });
  await page.getByText('Enter the public key and origin').waitFor();
  await trust(page);
  await page.locator('#result.valid').getByText('<i>Zoë</i>\\u{202e}').waitFor();
  assert.equal(await page.locator('.verify i').count(), 0);
  await page.getByLabel('Origin').press('1');
  await page.locator('#result.invalid').getByText('the signed origin is').waitFor();
  assert.equal(await page.locator('#result dd').count(), 0);
});

visit('a chosen file verifies or names its problem', async (page) => {
  await page.goto(new URL('verify.html', site).href);
  await trust(page);
  const [proof, checkpoint] = [fixture('visit.tlog-proof'), fixture('visits.checkpoint')];
  const cases: [Buffer, string, string][] = [
    [Buffer.from(`\ufeff${proof.replaceAll('\n', '\r\n')}`, 'utf16le'), 'valid', 'patient/7'],
    [Buffer.from(proof.replace(/index \d+/, 'index 9')), 'invalid', 'not in the signed checkpoint'],
    [Buffer.from(checkpoint.trimEnd()), 'valid', 'Valid signed checkpoint'],
    [Buffer.from(checkpoint.replace(/\n\d+\n/, '\n99\n')), 'invalid', 'does not match'],
    [Buffer.from('%PDF-1.7'), 'invalid', 'a proof must begin'],
    [Buffer.alloc(0), 'invalid', 'the file is empty'],
  ];
  for (const [buffer, state, words] of cases) {
    await page.locator('#file').setInputFiles({ name: 'file', mimeType: 'text/plain', buffer });
    await page.locator(`#result.${state}`).getByText(words).waitFor();
  }
});
