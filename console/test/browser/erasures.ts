/** Erasure requests that wait for a person's decision. */

import { DataClass } from '@kimberlite/wasm';
import assert from 'node:assert/strict';
import { Server } from '../servers.js';
import { test } from '../shared.js';
import { User } from '../user.js';

async function decide(user: User, title: string, reference: string, erased: string): Promise<void> {
  await user.press(`${title}…`);
  await user.sees(`Dry run: ${erased} would be erased`);
  assert(await user.page.getByRole('button', { name: title, exact: true }).isDisabled());
  await user.screenshot('decision');
  await user.enter('Type the reference to confirm', reference);
  await user.page.getByRole('dialog').waitFor({ state: 'detached' });
}

test('a request that a hold blocks entirely is filed, and finished in Health', async () => {
  await using server = new Server();
  await server.startDev('--allow-removal');
  const client = await server.connect();
  const visits = await client.createStream('visits', DataClass.PHI);
  const visit = () => client.append(visits, [{ subject: 'patient/7', data: 'visit' }]);
  const subjects = async () =>
    (await client.query('SELECT subject FROM visits ORDER BY id')).tuples.flat();
  await visit();
  await client.placeHold('case-1', { subject: 'patient/7' });
  await using user = await User.signIn(server);
  await user.findSubject('patient/7');
  await user.press('Erasure');
  await user.enter('Reference', 'ticket-1');
  await user.sees('File the request');
  await user.enter('Type the subject to confirm', 'patient/7');
  await user.sees('Receipt for ticket-1: 0 events erased');
  await user.press('Health');
  assert.match((await user.rows('Open erasure requests')).join('|'), /ticket-1,.*,hold,case-1,/);
  assert.equal(await user.page.getByText('Erase kept events').count(), 0);

  await visit();
  await client.releaseHold('case-1');
  await user.press('Refresh', 'Erase kept events…');
  await user.sees('1 event would be erased');
  await user.press('Close');
  assert.deepEqual(await subjects(), ['patient/7', 'patient/7']);
  await decide(user, 'Erase kept events', 'ticket-1', '1 event');
  assert.deepEqual(await subjects(), [null, 'patient/7']);
  await decide(user, 'Erase new events', 'ticket-1', '1 event');
  assert.deepEqual(await subjects(), [null, null]);

  await visit();
  await client.placeHold('case-2', { subject: 'patient/7' });
  await client.eraseSubjects('ticket-2', ['patient/7']);
  await visit();
  await client.releaseHold('case-2');
  await client.resolveErasure('ticket-2', { eraseKept: true });
  await user.press('Refresh');
  await decide(user, 'Keep new events', 'ticket-2', '0 events');
  assert.deepEqual(await subjects(), [null, null, null, 'patient/7']);
  server.run('kimberlite', 'removals', 'status', '--now');
  await user.press('Refresh');
  await user.sees('No erasure request is open');
});

test('the preview shows misspelled and held subjects, and only an officer decides', async () => {
  await using server = new Server();
  server.configure('console.enabled = true\nremoval.enabled = true');
  server.token = server.addToken('officer', 'admin', '1', '--allow-removal');
  const token = server.addToken('inspector', 'auditor', '1');
  await server.start();
  const client = await server.connect();
  await client.append(await client.createStream('visits', DataClass.PHI), [
    { subject: 'lab/7', data: 'sample' },
    { subject: 'patient/7', data: 'twin of patient/9' },
    { subject: 'patient/9', data: 'held' },
  ]);
  await client.placeHold('case-1', { subject: 'patient/9' });
  await using user = await User.signIn(server);
  await user.findSubject('patient/7');
  await user.enter('Another subject of this person', 'LAB/7');
  await user.press('Erasure');
  await user.enter('Reference', 'ticket-1');
  await user.sees('No event has the subject “LAB/7”. Did you mean “lab/7”?');
  const counts = user.page.getByRole('table', { name: 'Events by subject' }).getByRole('cell');
  assert.deepEqual(await counts.allInnerTexts(), ['patient/7', '1', 'LAB/7', '0']);
  await user.page.getByRole('table', { name: 'Mentions of held' }).getByText('visits').waitFor();
  await user.screenshot('findings');
  await user.enter('Type the subjects to confirm', 'patient/7, LAB/7');
  await user.sees('Receipt for ticket-1: 1 event erased');

  await using auditor = await User.signIn({ url: server.url, token });
  await auditor.press('Health');
  assert.match((await auditor.rows('Open erasure requests')).join('|'), /,unmatched,/);
  assert.equal(await auditor.page.getByText('Accept unmatched').count(), 0);
  await user.press('Health');
  await decide(user, 'Accept unmatched', 'ticket-1', '0 events');
  const open = await client.query("SELECT 1 FROM _erasures WHERE blocker = 'unmatched'");
  assert.deepEqual(open.tuples, []);
});
