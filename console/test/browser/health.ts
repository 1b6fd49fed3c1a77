/** Health when the server stops, hangs or has a damaged file. */

import { DataClass } from '@kimberlite/wasm';
import assert from 'node:assert/strict';
import { closeSync, globSync, openSync, readFileSync, writeSync } from 'node:fs';
import { join } from 'node:path';
import { Server } from '../servers.js';
import { test, until } from '../shared.js';
import { User } from '../user.js';

const AS_OF = /As of \d\d:\d\d:\d\d UTC/;

function section({ page }: User, name: string): Promise<string> {
  return page.getByRole('region', { name, exact: true }).innerText();
}

async function verdict({ page }: User, headline: string): Promise<void> {
  const tile = page.getByRole('region', { name: 'Server', exact: true });
  await tile.getByText(headline, { exact: true }).waitFor();
}

async function openHealth(server: Server): Promise<User> {
  const user = await User.signIn(server);
  await user.press('Health');
  await verdict(user, 'Healthy');
  return user;
}

test('a server that stops or hangs is unreachable, and every value keeps its time', async () => {
  await using server = new Server();
  server.configure('console.enabled = true\nremoval.enabled = true');
  await server.start();
  await using user = await openHealth(server);
  const tiles = ['Server', 'Disk', 'Last backup', 'Encryption', 'Storage check'];
  for (const name of [...tiles, 'Erasure requests', 'Readers', 'Compaction']) {
    await until(async () => AS_OF.test(await section(user, name)));
  }
  const checks = (): number =>
    user.requests.filter((url) => url.pathname.endsWith('/health')).length;

  await server.stop();
  await verdict(user, 'Unreachable');
  await user.sees('the values below may be outdated');
  await user.screenshot('unreachable');
  const disk = await section(user, 'Disk');
  const failedChecks = checks();
  await until(() => checks() > failedChecks + 1);
  assert.match(disk, AS_OF);
  assert.equal(await section(user, 'Disk'), disk);
  await server.start();
  await verdict(user, 'Healthy');
  assert.notEqual(await section(user, 'Disk'), disk);
  await server.whileFrozen(async () => {
    await verdict(user, 'Unreachable');
    await user.sees('did not respond within 6 seconds');
  });
  await verdict(user, 'Healthy');
});

test('a reader without a server is told so, and is signed out without an error page', async () => {
  await using server = new Server();
  server.configure('console.enabled = true');
  const token = server.addToken('clerk', 'reader', '1');
  await server.start();
  await using user = await User.signIn({ url: server.url, token });
  await user.press('Health');
  await user.sees('There are no named readers');
  await server.stop();
  await user.sees('The server is unreachable');
  await user.skipTime(60_000);
  await user.sees('Sign in again');
  await user.sees('could not confirm your session');
  await user.screenshot('offline');
  await server.start();
  await user.page.getByRole('link', { name: 'Sign in again' }).press('Enter');
  await user.sees('Sign in with token');
});

test('a server with a damaged segment is not called healthy', async () => {
  await using server = new Server();
  server.configure('console.enabled = true');
  await server.start();
  const client = await server.connect();
  await client.append(await client.createStream('visits', DataClass.PHI), ['to be damaged']);
  await using user = await openHealth(server);
  const [segment = ''] = globSync(join(server.directory, '**/segment-*'));
  const file = openSync(segment, 'r+');
  writeSync(file, 'X', readFileSync(segment).indexOf('to be damaged'));
  closeSync(file);
  await user.press('Verify streams');
  await until(async () => (await section(user, 'Storage check')).includes('Damaged'));
  assert.match(await section(user, 'Server'), /Unhealthy\s+Storage check: Damaged/);
  await user.page.getByText('Refresh').scrollIntoViewIfNeeded();
  await user.screenshot('damaged');
});
