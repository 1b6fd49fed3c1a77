/** An erasure request shows its real stage, and erases only what its preview showed. */

import { type Client, DataClass } from '@kimberlite/wasm';
import assert from 'node:assert/strict';
import { Server } from '../servers.js';
import { test, until } from '../shared.js';
import { User } from '../user.js';

async function readable(client: Client): Promise<unknown> {
  const result = await client.query("SELECT count(*) FROM _events WHERE subject = 'patient/7'");
  return result.tuples[0]?.[0];
}

/** Gives patient/7 one event in each of five streams, and holds them. */
async function startWithHold(server: Server): Promise<Client> {
  await server.startDev('--allow-removal');
  const client = await server.connect();
  for (const name of ['a', 'b', 'c', 'd', 'e']) {
    const stream = await client.createStream(name, DataClass.PHI);
    await client.append(stream, [{ subject: 'patient/7', data: name }]);
  }
  await client.placeHold('case-1', { subject: 'patient/7' });
  return client;
}

async function preview(user: User): Promise<void> {
  await user.findSubject('patient/7');
  await user.press('Erasure');
  await user.enter('Reference', 'ticket-1');
  await user.sees('Dry run: 0 events would be erased');
}

test('a request that a hold blocks shows its real stage after each action', async () => {
  await using server = new Server();
  const client = await startWithHold(server);
  await using user = await User.signIn(server);
  await preview(user);
  await user.enter('Type the subject to confirm', 'patient/7');
  await user.sees('Receipt for ticket-1: 0 events erased');
  await user.hasFocusIn('Receipt');
  assert.equal(
    (await user.steps('Events kept'))[0],
    'The legal hold case-1 protects 5 events in a, b, c, d and e until it is released.',
  );
  assert.doesNotMatch(await user.page.locator('main').innerText(), /Removed from the files/);
  await user.page.getByText('Kept events').scrollIntoViewIfNeeded();
  await user.screenshot('held-request');

  await user.press('Health', 'ticket-1');
  const listed = async (table: string): Promise<string> =>
    (await user.rows(`${table} erasure requests`)).map((row) => row.slice(2).join()).join('|');
  assert.equal(await listed('Open'), 'Events kept,0,5');
  await client.releaseHold('case-1');
  await user.press('Erase kept events…');
  await user.sees('5 events would be erased');
  await user.press('Close');
  assert.equal(await readable(client), 5);
  await user.press('Erase kept events…');
  await user.confirm('5 events', 'reference', 'ticket-1');
  assert.equal(await readable(client), 0);
  assert.deepEqual(await user.steps('Removing'), [
    'The files of the server have yet to be compacted. | Compact now',
  ]);
  await user.hasFocusIn('Request');
  await until(async () => (await listed('Open')) === 'Removing,5,0');
  await user.sees('may be in the files until the next compaction');
  await user.press('Compact now');
  assert.deepEqual(await user.steps('Complete'), []);
  await user.hasFocusIn('Request');
  assert.equal(await listed('Complete'), 'Complete,5,0');
  await user.sees('No compaction is pending');
});

test('a blocked request has one sentence and at most one button for each step', async () => {
  await using server = new Server();
  const client = await startWithHold(server);
  const bills = await client.createStream('bills', DataClass.PHI);
  await client.append(bills, [{ subject: 'patient/7', data: '' }]);
  await client.setPolicy({ stream: bills, keepForMs: 86_400_000 });
  await client.eraseSubjects('ticket-1', ['patient/7', 'nobody']);
  await client.releaseHold('case-1');
  await using user = await User.signIn(server);
  await user.press('Health', 'ticket-1');
  const steps = await user.steps('Events kept');
  await user.screenshot('steps');
  assert.deepEqual(steps.map((step) => step.replace(/2\d{3}-.* UTC/, 'DATE')).sort(), [
    'A retention period protects 1 event in bills until DATE.',
    'A subject matched no event, so erase the correct one if it was misspelled. | ' +
      'Erase the correct subject…',
    'Nothing protects the 5 events kept in a, b, c, d and e now. | Erase kept events…',
    'The files of the server have yet to be compacted. | Compact now',
    'Then confirm that the unmatched one needs no erasure. | Accept unmatched…',
  ]);
  const text = await user.page.getByLabel('Erasure requests', { exact: true }).innerText();
  assert.doesNotMatch(text, /repeat|member|kimberlite|--|number 2/);
  await user.page.setViewportSize({ width: 360, height: 740 });
  await user.page.getByRole('list', { name: 'Steps' }).scrollIntoViewIfNeeded();
  await user.screenshot('phone-steps');
  assert.equal(await user.page.evaluate(() => document.documentElement.scrollWidth), 360);
});

test('a hold that is released after the preview causes a new preview', async () => {
  await using server = new Server();
  const client = await startWithHold(server);
  await using user = await User.signIn(server);
  await preview(user);
  await client.releaseHold('case-1');
  await user.page.getByLabel('Type the subject to confirm').fill('patient/7');
  await user.press('File the request');
  await user.sees('Nothing was done');
  await user.sees('Dry run: 5 events would be erased');
  await user.hasFocusIn('Dry run');
  await user.page.getByText('Erase permanently').scrollIntoViewIfNeeded();
  await user.screenshot('new-preview');
  assert(await user.page.getByText('Erase permanently').isDisabled());
  assert.equal(await readable(client), 5);
  assert.deepEqual((await client.query('SELECT 1 FROM _erasures')).tuples, []);
  await user.enter('Type the subject to confirm', 'patient/7');
  await user.sees('Receipt for ticket-1: 5 events erased');
});

test('a decision is previewed again if it would erase other events', async () => {
  await using server = new Server();
  const client = await startWithHold(server);
  await client.placeHold('case-2', { stream: 'a' });
  await client.eraseSubjects('ticket-1', ['patient/7']);
  await client.releaseHold('case-1');
  await using user = await User.signIn(server);
  await user.press('Health', 'ticket-1', 'Erase kept events…');
  await user.sees('4 events would be erased');
  await client.releaseHold('case-2');
  await user.enter('Type the reference to confirm', 'ticket-1');
  await user.sees('Nothing was done');
  assert.equal(await readable(client), 5);
  await user.confirm('5 events', 'reference', 'ticket-1');
  assert.equal(await readable(client), 0);
});

test('the events that were added after a request are erased or kept', async () => {
  await using server = new Server();
  await server.startDev('--allow-removal');
  const client = await server.connect();
  const visits = await client.createStream('visits', DataClass.PHI);
  const visit = () => client.append(visits, [{ subject: 'patient/7', data: 'visit' }]);
  await using user = await User.signIn(server);
  await user.press('Health');
  for (const [reference, button, erased, left] of [
    ['ticket-1', 'Erase new events…', '1 event', 0],
    ['ticket-2', 'Keep new events…', '0 events', 1],
  ] as const) {
    await visit();
    await client.placeHold(`for ${reference}`, { subject: 'patient/7' });
    await client.eraseSubjects(reference, ['patient/7']);
    await visit();
    await client.releaseHold(`for ${reference}`);
    await client.resolveErasure(reference, { eraseKept: true });
    await user.press('Refresh', reference);
    await user.steps('Needs a decision');
    await user.press(button);
    await user.confirm(erased, 'reference', reference);
    assert.equal(await readable(client), left);
    await user.steps('Removing');
    await user.press('Compact now');
    await user.steps('Complete');
  }
  await user.sees('No erasure request is open');
});
