/** The console says what an erasure, an access report or a proof does not deliver. */

import { DataClass } from '@kimberlite/wasm';
import assert from 'node:assert/strict';
import { Server } from '../servers.js';
import { test } from '../shared.js';
import { User } from '../user.js';

test('an erasure stays listed with its blockers, and makes the access report incomplete', async () => {
  await using server = new Server();
  await server.startDev('--allow-removal');
  const client = await server.connect();
  const create = async (name: string) => {
    const stream = await client.createStream(name, DataClass.PHI);
    await client.append(stream, [{ subject: 'patient/7', data: name }]);
    return stream;
  };
  await client.read(await create('visits'));
  await client.placeHold('case-1', { stream: await create('labs') });
  const bills = await create('bills');
  await client.setPolicy({ stream: bills, keepForMs: 86_400_000 });
  await using user = await User.signIn(server);
  await user.findSubject('patient/7');
  await user.press('Who saw it');
  assert.doesNotMatch(await user.download('Download access report'), /incomplete/);

  await client.eraseSubject('ticket-1', 'patient/7');
  await user.press('Timeline', 'Who saw it');
  await user.sees('This report may be incomplete');
  assert.match(await user.download('Download access report'), /"incomplete"/);
  await user.screenshot('incomplete');
  await user.press('Health', 'ticket-1');
  const steps = (await user.steps('Events kept')).join('\n');
  assert.match(steps, /hold case-1 protects 1 event in labs/);
  assert.match(steps, /period protects 1 event in bills until 2/);
  await user.screenshot('open-erasures');

  await client.releaseHold('case-1');
  await client.setPolicy({ stream: bills, replace: true });
  await client.eraseSubject('ticket-1', 'patient/7');
  await user.press('Refresh');
  await user.steps('Removing');
  await user.press('Compact all removals');
  await user.sees('No erasure request is open');
});

test('an auditor lists the subjects of a caller, and is warned of a mistyped subject', async () => {
  await using server = new Server();
  server.configure('console.enabled = true');
  const token = server.addToken('inspector', 'auditor', '1');
  await server.start();
  const client = await server.connect();
  const visits = await client.createStream('visits', DataClass.PHI);
  for (const n of [7, 8, 9]) await client.append(visits, [{ subject: `patient/${n}`, data: '' }]);
  await client.actingFor('doctor-1').read(visits, { subjects: ['patient/7'] });
  await client.read(visits, { subjects: ['patient/8'] });
  await using user = await User.signIn({ url: server.url, token });
  const listed = async (): Promise<string[]> =>
    (await user.rows('Accessed subjects')).map((row) => row.slice(0, 2).join());
  await user.press('Subjects');
  await user.enter('Name or fingerprint', 'clinic-app');
  const withWrites = (seen: string): string[] => [
    'patient/7,certain',
    `patient/7,${seen}`,
    'patient/8,certain',
    `patient/8,${seen}`,
    `patient/9,${seen}`,
  ];
  assert.deepEqual(await listed(), withWrites('written'));
  assert.match(await user.download('Download subjects'), /"patient\/8","certain",1,/);
  await user.screenshot('investigation');
  await user.page.getByLabel('Caller').selectOption('Token fingerprint');
  await user.enter('Token name', 'clinic-app');
  const fingerprint = (await user.rows('Fingerprints'))[0]?.[0] ?? '';
  await user.press(fingerprint, 'List subjects');
  assert.deepEqual(await listed(), withWrites('possibly written'));
  await user.page.getByLabel('Caller').selectOption('Person');
  await user.enter('Name or fingerprint', 'doctor-1');
  assert.deepEqual(await listed(), ['patient/7,certain']);
  await user.enter('Until (UTC)', '2000-01-01T00:00');
  await user.sees('No access by exactly “doctor-1”');

  await user.findSubject('patient/7 ');
  await user.sees('No event has exactly the subject “patient/7␣”');
  await user.findSubject('patient/9');
  await user.sees('No access to this subject’s current events is recorded');
  assert.equal(await user.page.getByRole('alert').count(), 0);
});

test('a proof with other subjects is saved only after a confirmation', async () => {
  await using server = new Server();
  server.run('kimberlite', 'key', 'new', '--signing', 'test/db', 'sign.key');
  server.configure('console.enabled = true\nsigning.key_file = "sign.key"');
  await server.start();
  const client = await server.connect();
  const visits = await client.createStream('visits', DataClass.PHI);
  // Events without a subject still share a block, and each may be about another person.
  await client.append(
    visits,
    [7, 8, 9].map((n) => ({ data: `patient ${n} was seen` })),
  );
  await using user = await User.signIn(server);
  let downloads = 0;
  user.page.on('download', () => (downloads += 1));
  await user.press('visits', 'View event 0 of visits', 'Download proof');
  await user.sees('2 other events');
  await user.screenshot('shared-proof');
  assert.match(await user.download('Download anyway'), /tlog-proof/);
  assert.equal(downloads, 1);
});
