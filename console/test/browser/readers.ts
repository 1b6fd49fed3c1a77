/** Worker groups and named readers on the Health screen. */

import { DataClass } from '@kimberlite/wasm';
import assert from 'node:assert/strict';
import { Server } from '../servers.js';
import { test } from '../shared.js';
import { User } from '../user.js';

test('parked events are viewed, replayed and discarded, and their group is rewound', async () => {
  await using server = new Server();
  await server.startDev('--demo');
  const client = await server.connect();
  await using user = await User.signIn(server);
  await user.press('Health', 'invoice-mailer');
  const parked = (await user.rows('Parked events')).map((row) => row.slice(0, 4).join());
  assert.deepEqual(parked, ['invoices,4,UnknownAddress,1', 'invoices,9,UnknownAddress,1']);
  assert.equal((await user.rows('Partitions')).length, 4);
  await user.press('View event 4 of invoices');
  await user.sees('patient/4');
  await user.press('Close', 'Replay event 4 of invoices');
  await user.sees('Awaiting replay');
  await user.hasFocusIn('Readers');
  await user.screenshot('group');
  await user.press('Discard event 9 of invoices', 'Discard event');
  await user.page.getByLabel('Discard event 9 of invoices').waitFor({ state: 'detached' });
  const left = (await client.groupStatus('invoice-mailer')).parked;
  assert.deepEqual(
    left.map((event) => [event.offset, event.replaying]),
    [[4, true]],
  );

  await user.press('Rewind…');
  await user.enter('Position', '0');
  await user.page.getByRole('dialog').waitFor({ state: 'detached' });
  assert.equal((await client.groupStatus('invoice-mailer')).lagEvents, 53);
});

test('an auditor sees the reader that blocks an erasure, and cannot change it', async () => {
  await using server = new Server();
  server.configure('console.enabled = true\nremoval.enabled = true');
  server.token = server.addToken('officer', 'admin', '1', '--allow-removal');
  const token = server.addToken('inspector', 'auditor', '1');
  await server.start();
  const client = await server.connect();
  const visits = await client.createStream('visits', DataClass.PHI);
  await client.append(visits, [{ subject: 'patient/7', data: 'seen' }]);
  server.run('kimberlite', 'follow', '--reader=archive', '--removal-notices', '--limit=1');
  await client.eraseSubject('ticket-1', 'patient/7');
  await using user = await User.signIn({ url: server.url, token });
  await user.press('Health', 'archive');
  await user.press('ticket-1');
  assert.match((await user.steps('Waiting')).join(), /waits for archive to read past/);
  await user.sees('erasures wait for it');
  assert.equal(await user.page.getByText('Rewind').count(), 0);
});
