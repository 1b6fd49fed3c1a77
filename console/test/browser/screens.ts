/** Each screen, with a token. */

import { DataClass } from '@kimberlite/wasm';
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { TABLES } from '../../src/sql/generated-tables.js';
import { Server } from '../servers.js';
import { test, until } from '../shared.js';
import { User } from '../user.js';

test('the demo has streams, subjects, accesses, a hold and a reader', async () => {
  await using server = new Server();
  await server.startDev('--demo');
  await using user = await User.open(`http://${server.address}`);
  await user.enter('Token', 'wrong');
  await user.sees('The server rejected your token');
  await user.enter('Token', server.token);
  const streams = (await user.rows('Streams')).map((row) => row.slice(0, 3).join());
  assert.deepEqual(streams, [
    'invoices,PHI,53',
    'observations,PHI,119',
    'patients,PHI,60',
    'payments,PHI,39',
    'visits,PHI,114',
    'wards,NonPHI,3',
  ]);
  await user.screenshot('streams');
  await user.press('visits');
  await user.enter('Type', 'visit.closed');
  await user.screenshot('events');
  await user.enter('Subject', 'patient/7');
  assert.equal((await user.rows('Events')).length, 1);
  await user.press('patient/7');
  assert.equal((await user.rows('Timeline')).length, 7);
  await user.screenshot('timeline');
  await user.page.getByRole('row', { name: 'visit.started' }).getByText('View').press('Enter');
  assert.match(await user.download('Download data'), /^{"reason":"hypertension"/);
  await user.screenshot('event');
  await user.press('Close', 'Who saw it');
  await user.sees('second opinion');
  await user.screenshot('access');
  await user.page.goBack();
  await user.sees('Live tail');

  await user.press('Subjects');
  await user.screenshot('subjects');
  await user.enter('Subject', 'patient/3');
  await user.press('Legal holds');
  await user.sees('case-101');
  await user.screenshot('holds');
  await user.press('Release case-101', 'Release hold');
  await user.sees('No legal hold applies');
  await user.enter('Hold name', 'case-102');
  await user.sees('this subject in all streams');
  await user.page.locator('button[aria-busy=false]', { hasText: 'Place hold' }).waitFor();
  assert.equal(await user.page.getByRole('alert').count(), 0);
  await user.press('Erasure');
  await user.enter('Reference', 'ticket-1');
  await user.sees('keeps 7 events');
  assert.equal(await user.page.getByText('Erase permanently').count(), 0);

  await user.press('Health', 'Verify streams');
  await user.sees(/intact: \d+ events in 7 streams/);
  const reader = (await user.rows('Named readers')).find(([name]) => name === 'ward-dashboard');
  assert.equal(reader?.[3], '3');
  await user.sees('None reported');
  await user.screenshot('health');
});

test('SQL has completion, history, a chart and CSV, and user text stays text', async () => {
  await using server = new Server();
  await server.startDev();
  const client = await server.connect();
  const stream = await client.createStream('lab results', DataClass.PHI);
  const markup = '<img src=x onerror=alert(1)>';
  const first = await client.appendResult(stream, [{ data: markup, subject: markup }, '=1+1']);
  const firstMs = Number(first.timestampNs / 1_000_000n);
  await using user = await User.signIn(server);
  const { page } = user;
  await until(() => Date.now() > firstMs + 1000);
  await client.append(stream, ['a\u202eb']);
  await user.press('lab results');
  assert.deepEqual(
    (await user.rows('Events')).map((row) => row[4]),
    ['a\\u202eb', '=1+1', markup],
  );

  await user.press('SQL');
  await user.typeSql('SELECT text, 2 * id - 1 AS n FROM la');
  await page.getByRole('option', { name: 'lab results' }).click();
  await user.press('Run');
  assert.deepEqual(await user.rows('Result'), [
    [markup, '-1'],
    ['=1+1', '1'],
    ['a\\u202eb', '3'],
  ]);
  assert.equal(
    await user.download('Download CSV'),
    `\ufeff"text","n"\r\n"${markup}",-1\r\n"'=1+1",1\r\n"a\u202eb",3\r\n`,
  );
  await user.press('Chart');
  const heights = await page
    .locator('.chart rect')
    .evaluateAll((bars) => bars.map((bar) => Number(bar.getAttribute('height'))));
  assert.deepEqual(
    heights.map((height) => height / Math.min(...heights)),
    [1, 1, 3],
  );
  await page.locator('.chart').scrollIntoViewIfNeeded();
  await user.screenshot('chart');

  await user.press('Table');
  await page.getByLabel('As of').selectOption('A position');
  await user.enter('Position', String(first.position));
  await user.sees(`2 rows as of position ${first.position}.`);
  const second = new Date(firstMs).toISOString().slice(0, 19);
  await page.getByLabel('As of').selectOption('A time');
  await page.getByLabel('Time (UTC)').fill(second.replace(/:00$/, ''));
  await user.query('SELECT count(*) AS n, max(timestamp) AS n FROM "lab results"; -- comment');
  assert.deepEqual(await user.rows('Result'), [['2', second.replace('T', ' ')]]);
  await user.typeSql('SELECT wri');
  await user.sees('written_by');
  await user.screenshot('sql');
  await user.query('SELECT missing FROM "lab results"');
  assert.match(await page.getByRole('alert').innerText(), /not valid.*missing/s);

  for (const [table, columns] of Object.entries(TABLES)) {
    const condition = table === '_access' ? "WHERE subject = 'x'" : '';
    await client.query(`SELECT ${columns.replaceAll(' ', ',')} FROM ${table} ${condition}`);
  }
});

test('a stream with expired and erased events can be viewed and verified', async () => {
  await using server = new Server();
  await server.startDev('--allow-removal');
  const client = await server.connect();
  const stream = await client.createStream('notes', DataClass.PHI);
  await client.append(stream, ['expired']);
  await client.setPolicy({ stream, expireAfterMs: 1 });
  await until(async () => (await client.expire()).expired === 1);
  await client.append(stream, [
    { subject: 'a', data: 'erased' },
    { subject: 'b', data: 'kept' },
  ]);
  await client.eraseSubject('ticket-1', 'a');
  await using user = await User.open(server.url);
  await user.page.getByText('Record your name').press('Enter');
  await user.page.getByLabel('Your name').fill('doctor-1');
  await user.page.getByLabel('Purpose').fill('review');
  await user.enter('Token', server.token);
  await user.press('notes');
  assert.deepEqual(
    (await user.rows('Events')).map((row) => [row[0], row[4]].join()),
    ['2,kept', '1,'],
  );
  const access = await client.query("SELECT acting_for, purpose FROM _access WHERE subject = 'b'");
  assert.deepEqual(access.tuples, [['doctor-1', 'review']]);
  await user.press('Health', 'Verify streams');
  await user.sees('The hash chains are intact');
});

test("a follower's console lists the members and writes through the leader", async () => {
  await using server = new Server();
  await server.startDev('--members=3');
  const members = server.run('kimberlite', 'cluster', 'status', '--format=csv').split('\n');
  const leader = members.find((line) => line.includes(',leader')) ?? assert.fail(members.join());
  server.address =
    server
      .printed('address')
      .split(',')
      .find((address) => !leader.includes(address)) ?? '';
  await using user = await User.signIn(server);
  await user.findSubject('patient/1');
  await user.press('Legal holds');
  await user.enter('Hold name', 'case-1');
  await user.press('Place case-1 in advance');
  await user.sees('this subject in all streams');
  await user.press('Health');
  assert.deepEqual((await user.rows('Members')).map((row) => row[1]).sort(), [
    'Leader',
    'Voter',
    'Voter',
  ]);
  await user.screenshot('members');
});

test('over TLS, the health screen shows encryption and the last backup', async () => {
  await using server = new Server();
  const request =
    'req -x509 -newkey rsa:2048 -nodes -subj /CN=localhost -keyout tls.key -out tls.pem';
  execFileSync('openssl', request.split(' '), { cwd: server.directory, stdio: 'ignore' });
  server.run('kimberlite', 'key', 'new', 'data.key');
  server.configure(`allow_plaintext = true
    console.enabled = true
    encryption.key_file = "data.key"
    tls = { certificate_file = "tls.pem", key_file = "tls.key" }`);
  await server.start();
  await using user = await User.signIn({ url: `https://${server.address}`, token: server.token });
  await user.press('Health');
  await user.sees('All files use the current key');
  server.run('kimberlite', 'backup', 'backups', '--key-file=data.key');
  await user.press('Refresh');
  await user.sees(/Complete to 2\d{3}-/);
});
