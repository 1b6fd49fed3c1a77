/** Subjects that are misspelled, and names that are blank. */

import { type Client, DataClass } from '@kimberlite/wasm';
import assert from 'node:assert/strict';
import { Server } from '../servers.js';
import { test, until } from '../shared.js';
import { User } from '../user.js';

async function append(server: Server, ...subjects: string[]): Promise<Client> {
  const client = await server.connect();
  const visits = await client.createStream('visits', DataClass.PHI);
  await client.append(
    visits,
    subjects.map((subject) => ({ subject, data: 'twin of patient/9' })),
  );
  return client;
}

async function remaining(client: Client): Promise<unknown[]> {
  const sql = 'SELECT subject FROM visits WHERE subject IS NOT NULL ORDER BY id';
  return (await client.query(sql)).tuples.flat();
}

test('one of several subjects is edited, removed or replaced by its suggestion', async () => {
  await using server = new Server();
  await server.startDev('--allow-removal');
  const client = await append(server, 'lab/7', 'patient/7', 'Patient/7', 'bill/7', 'patient/9');
  await client.placeHold('case-1', { subject: 'patient/9' });
  await using user = await User.signIn(server);
  const counts = async (expected: string): Promise<void> => {
    const cells = user.page.getByRole('table', { name: 'Events by subject' }).getByRole('cell');
    await until(async () => (await cells.allInnerTexts()).join(' ') === expected);
  };
  await user.findSubject('patient/7');
  for (const subject of ['LAB/7', 'bil/7', 'oops']) {
    await user.enter('Another subject of this person', subject);
  }
  await user.press('Erasure');
  await user.enter('Reference', 'ticket-1');
  await user.sees('No event has the subject “LAB/7”. Did you mean “lab/7”?');
  await counts('patient/7 1 LAB/7 0 bil/7 0 oops 0');
  await user.page.getByRole('table', { name: 'Mentions of held' }).getByText('visits').waitFor();
  await user.screenshot('findings');
  await user.press('Use “lab/7”');
  await user.hasFocusIn('Dry run');
  await user.press('Edit “bil/7”');
  await user.enter('Subject', 'bill/7');
  await user.press('Edit “oops”', 'Remove from the list');
  await counts('patient/7 1 lab/7 1 bill/7 1');
  await user.press('Add “Patient/7”');
  await counts('patient/7 1 lab/7 1 bill/7 1 Patient/7 1');
  await user.enter('Type the subjects to confirm', 'patient/7, lab/7, bill/7, Patient/7');
  await user.sees('Receipt for ticket-1: 4 events erased');
  await user.steps('Removing');
  assert.deepEqual(await remaining(client), ['patient/9']);
});

test('a filed misspelling is corrected and accepted in Health, but not by an auditor', async () => {
  await using server = new Server();
  server.configure('console.enabled = true\nremoval.enabled = true');
  server.token = server.addToken('officer', 'admin', '1', '--allow-removal');
  const token = server.addToken('inspector', 'auditor', '1');
  await server.start();
  const client = await append(server, 'lab/7', 'patient/7');
  await client.eraseSubjects('ticket-1', ['patient/7', 'lba/7']);
  await using auditor = await User.signIn({ url: server.url, token });
  await auditor.press('Health', 'ticket-1');
  assert.match(
    (await auditor.steps('Needs a decision')).join('\n'),
    /^[^|]*matched no event[^|]*$/,
  );

  await using user = await User.signIn(server);
  await user.press('Health', 'ticket-1', 'Erase the correct subject…');
  await user.enter('Subject', 'Lab/7');
  await user.press('Use “lab/7”');
  await user.confirm('1 event', 'subject', 'lab/7');
  assert.deepEqual(await remaining(client), []);
  await user.press('Accept unmatched…');
  await user.confirm('0 events', 'reference', 'ticket-1');
  await user.steps('Removing');
});

test('a similar spelling is erased, or stated to be another person', async () => {
  await using server = new Server();
  await server.startDev('--allow-removal');
  const client = await append(server, 'patient/7', 'Patient/7', 'patient/8', 'Patient/8');
  await using user = await User.signIn(server);
  await user.findSubject('patient/7');
  await user.press('Erasure');
  await user.enter('Reference', 'ticket-1');
  await user.sees('Other events have the subject “Patient/7”');
  await user.enter('Type the subject to confirm', 'patient/7');
  assert.deepEqual(
    (await user.steps('Needs a decision')).filter((step) => !step.endsWith('Compact now')),
    [
      'Erase the 1 event whose subject differs only in case or spaces. | Erase that spelling…',
      'Or state that this spelling is another person. | It is another person…',
    ],
  );
  await user.press('Erase that spelling…');
  await user.confirm('1 event', 'subject', 'Patient/7');
  await user.steps('Removing');

  await client.eraseSubjects('ticket-2', ['patient/8']);
  await user.press('Health', 'ticket-2', 'It is another person…');
  await user.confirm('0 events', 'reference', 'ticket-2');
  await user.steps('Removing');
  assert.deepEqual(await remaining(client), ['Patient/8']);
});

test('a hold on a subject without events is placed only in advance', async () => {
  await using server = new Server();
  await server.startDev('--allow-removal');
  const client = await append(server, 'patient/7', 'patient/7', 'lab/7');
  const holds = async (): Promise<string> =>
    (await client.query('SELECT name, subject FROM _holds ORDER BY name')).tuples.join(' ');
  await using user = await User.signIn(server);
  await user.findSubject('lba/7');
  await user.enter('Another subject of this person', 'patient/7');
  await user.enter('Another subject of this person', 'bill/7');
  await user.press('Legal holds');
  await user.enter('Hold name', 'case-1');
  await user.sees('The hold case-1/2 is in place. Events that it protects: 2.');
  await user.sees('case-1/3 was not placed, because no event has exactly the subject “bill/7”');
  await user.screenshot('unmatched-hold');
  assert.equal(await holds(), 'case-1/2,patient/7');
  await user.press('Edit “lba/7”');
  await user.enter('Subject', 'lab/7');
  await user.press('Place hold');
  await user.sees('The hold case-1/1 is in place. Events that it protects: 1.');
  await user.press('Place case-1/3 in advance');
  await user.sees('The hold case-1/3 is in place, but protects only future events');
  await user.hasFocusIn('Legal holds');
  assert.equal(await holds(), 'case-1/1,lab/7 case-1/2,patient/7 case-1/3,bill/7');
  await user.press('Release case-1/3', 'Release hold');
  await user.page.getByLabel('Release case-1/3', { exact: true }).waitFor({ state: 'detached' });
  await user.hasFocusIn('Legal holds');
});

test('an access request without any event or access needs a confirmation', async () => {
  await using server = new Server();
  await server.startDev();
  await append(server, 'patient/7');
  await using user = await User.signIn(server);
  let downloads = 0;
  user.page.on('download', () => (downloads += 1));
  await user.findSubject('patient/7');
  await user.enter('Another subject of this person', 'lba/7');
  await user.press('Access request');
  // The first attempt's own queries must not count as accesses to the subject.
  for (const reference of ['ticket-1', 'ticket-2']) {
    await user.enter('Reference', reference);
    await user.sees('no event or access has exactly the subject “lba/7”.');
  }
  await user.screenshot('unmatched-request');
  await user.downloadBytes('The spelling is correct: download');
  await user.sees('Saved 1 event');
  assert.equal(downloads, 1);
});

test('an access request names the spellings that it omits', async () => {
  await using server = new Server();
  await server.startDev();
  await append(server, 'patient/7', 'Patient/7', 'patient/9');
  await using user = await User.signIn(server);
  await user.findSubject('patient/7');
  await user.press('Access request');
  await user.enter('Reference', 'ticket-1');
  await user.sees('Saved 1 event');
  await user.sees('The subject “Patient/7” has events and is not included');
});

test('a blank name, subject or reference is rejected', async () => {
  await using server = new Server();
  await server.startDev('--allow-removal');
  const client = await append(server, 'patient/7');
  await using user = await User.open(server.url);
  await user.page.getByText('Record your name').press('Enter');
  await user.page.getByLabel('Your name').fill('  ');
  await user.enter('Token', server.token);
  await user.sees('Your name cannot be blank');
  await user.enter('Your name', 'officer-1');
  await user.findSubject('patient/7');
  for (const [view, label] of [
    ['Timeline', 'Another subject of this person'],
    ['Legal holds', 'Hold name'],
    ['Access request', 'Reference'],
    ['Erasure', 'Reference'],
  ] as const) {
    await user.press(view);
    await user.enter(label, ' \u200b');
    const field = user.page
      .getByLabel(label, { exact: true })
      .and(user.page.locator(':user-invalid'));
    const message = await field.evaluate((input: HTMLInputElement) => input.validationMessage);
    assert.equal(message, 'This field cannot be blank.');
  }
  await user.enter('Reference', 'ticket-1');
  await user.sees('1 event would be erased');
  const changes = await client.query(
    "SELECT data ->> 'reference' FROM _audit WHERE event LIKE 'erasure%' OR event LIKE 'hold%'",
  );
  assert.deepEqual(changes.tuples, [['ticket-1']]);
});
