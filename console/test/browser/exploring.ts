/** JSON columns, time filters, sorting, field hints and the demo's history. */

import { type Client, DataClass } from '@kimberlite/wasm';
import assert from 'node:assert/strict';
import { Server } from '../servers.js';
import { test, until } from '../shared.js';
import { User } from '../user.js';

const DAY_MS = 86_400_000;

/** Returns the subjects that the access reports list for a person. */
async function accessed(client: Client, person: string): Promise<string[]> {
  const sql = 'SELECT DISTINCT subject FROM _access WHERE acting_for = ?';
  const rows = await client.query<{ subject: string }>(sql, [person]);
  return rows.map((row) => row.subject).sort();
}

async function column(user: User, table: string, index: number): Promise<string[]> {
  return (await user.rows(table)).map((row) => row[index] ?? '');
}

test('JSON fields are columns with exact values, and no data is left out', async () => {
  await using server = new Server();
  await server.startDev();
  const client = await server.connect();
  const stream = await client.createStream('orders', DataClass.NonPHI);
  await client.append(stream, [
    '{"id": 12345678901234567890, "total": 0.10, "tags": [1.50, "a"]}',
    '{"id": 2, "<b>\\u202e": "say \\"hi\\"", "total": null}',
  ]);
  await using user = await User.signIn(server);
  const cells = async (): Promise<string[][]> =>
    (await user.rows('Events')).map((row) => row.slice(4, -1));
  const titles = async (): Promise<string[]> =>
    (await user.page.locator('th').allInnerTexts()).slice(4, -1);
  await user.press('orders');
  assert.deepEqual(await cells(), [
    ['2', 'null', '', 'say "hi"'],
    ['12345678901234567890', '0.10', '[1.50, "a"]', ''],
  ]);
  assert.deepEqual(await titles(), ['id', 'total', 'tags', '<b>\\u202e']);
  assert.deepEqual(await user.page.locator('th.field.number').allInnerTexts(), ['id', 'total']);

  await client.append(stream, ['not JSON']);
  await user.press('Apply');
  assert.deepEqual((await cells())[0], ['', '', '', '', 'not JSON']);
  const wide = Object.fromEntries(Array.from({ length: 40 }, (_, n) => [`f${n}`, n]));
  await client.append(stream, [JSON.stringify(wide)]);
  await user.enter('Up to offset', '99');
  await user.sees('f7');
  assert.deepEqual((await titles()).slice(-2), ['f7', 'Data']);
});

test("the demo's history is filtered by time, and only the shown events are accessed", async () => {
  await using server = new Server();
  await server.startDev('--demo');
  const client = await server.connect();
  const all = await client.query<{ id: number; timestamp: number; type: string; subject: string }>(
    'SELECT id, timestamp, type, subject FROM visits ORDER BY id DESC',
  );
  const minute = (id: number): string =>
    new Date((all.find((row) => row.id === id)?.timestamp ?? NaN) * 1000)
      .toISOString()
      .slice(0, 16);
  assert(Date.parse(`${minute(0)}Z`) < Date.now() - 140 * DAY_MS);
  await using user = await User.signIn(server, 'analyst');
  const filter = async (since: string, until: string): Promise<void> => {
    await user.page.getByLabel('From (UTC)').fill(since);
    await user.page.getByLabel('Until (UTC)').fill(until);
    await user.press('Apply');
  };
  const offsets = async (): Promise<number[]> => (await column(user, 'Events', 0)).map(Number);
  const between = (first: number, last: number): (typeof all)[number][] =>
    all.filter(({ id }) => id >= first && id <= last);
  await user.press('visits');
  await user.rows('Events');
  const before = await accessed(client, 'analyst');
  await filter(minute(10), minute(19));
  assert.equal((await offsets()).length, 10);
  const shown = between(10, 19).map(({ subject }) => subject);
  assert.deepEqual(await accessed(client, 'analyst'), [...new Set([...before, ...shown])].sort());
  // The record of a search by type does not say which events it has found.
  await user.page.getByLabel('Type').fill('visit.closed');
  await filter(minute(10), minute(19));
  const closed = between(10, 19).filter(({ type }) => type === 'visit.closed');
  assert.deepEqual(
    await offsets(),
    closed.map(({ id }) => id),
  );
  await user.screenshot('period');

  await user.page.getByLabel('Type').fill('');
  await filter(minute(10), minute(64));
  const firstPage = await offsets();
  await user.press('Next');
  await user.sees('Page 2');
  assert.deepEqual(
    [...firstPage, ...(await offsets())],
    between(10, 64).map(({ id }) => id),
  );
  await filter('1960-01-01T00:00', minute(1));
  assert.deepEqual(await offsets(), [1, 0]);
  await filter('9000-01-01T00:00', '');
  await user.sees('No events found');
  await filter(minute(1), minute(0));
  await user.sees('The period ends before it starts');

  await user.findSubject('patient/1');
  await filter(minute(0), minute(0));
  assert.deepEqual(await column(user, 'Timeline', 2), ['visit.started']);
});

test("the demo's samples show its past, also in a cluster", async () => {
  await using server = new Server();
  await server.startDev('--demo', '--members=3');
  await using user = await User.signIn(server);
  await user.press('SQL', 'Inpatients now');
  const now = await column(user, 'Result', 0);
  await user.press('Inpatients 60 days ago');
  const admitted = await column(user, 'Result', 3);
  assert(admitted.every((time) => Date.parse(`${time}Z`) < Date.now() - 60 * DAY_MS));
  assert(!(await column(user, 'Result', 0)).some((subject) => now.includes(subject)));
  await user.screenshot('as-of');
  await user.press('Unpaid bills', 'amount', 'amount');
  await user.page.locator('th[aria-sort=descending]').waitFor();
  const amounts = (await column(user, 'Result', 2)).map(Number);
  assert.deepEqual(
    amounts,
    amounts.toSorted((a, b) => b - a),
  );
  await user.screenshot('sorted');
  await user.press('Admissions by month');
  await user.page.locator('.chart rect').nth(4).waitFor();
  assert.equal((await (await server.connect()).query('SELECT * FROM vitals')).length, 60);
});

test('all rows of a result are sorted by value, and a truncated result is not sorted', async () => {
  await using server = new Server();
  await server.startDev();
  await using user = await User.signIn(server);
  const { page } = user;
  const numbers = (last: number): string =>
    `WITH RECURSIVE t(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM t WHERE n < ${last})
     SELECT nullif(n, 2) AS n FROM t`;
  await user.press('SQL');
  await user.query(numbers(120));
  await user.press('Next', 'n');
  await page.locator('th[aria-sort=ascending]').waitFor();
  assert.deepEqual((await column(user, 'Result', 0)).slice(0, 2), ['1', '3']);
  await page.keyboard.press('Enter');
  await page.locator('th[aria-sort=descending]').waitFor();
  assert.deepEqual((await column(user, 'Result', 0)).slice(0, 2), ['120', '119']);
  assert.match(await user.download('Download CSV'), /^\ufeff"n"\r\n120\r\n.*\n3\r\n1\r\n\r\n$/s);
  await user.press('n');
  await page.locator('th[aria-sort]').waitFor({ state: 'detached' });
  assert.deepEqual((await column(user, 'Result', 0)).slice(0, 2), ['1', 'NULL']);
  assert.equal(await page.getByLabel('Sample queries').count(), 0);

  await user.press('n');
  await user.query(numbers(10_001));
  await user.sees('they cannot be sorted');
  assert.equal(await page.locator('th button, th[aria-sort]').count(), 0);
});

test('an unknown column suggests a JSON field, and reads PHI only on request', async () => {
  await using server = new Server();
  await server.startDev();
  const client = await server.connect();
  const wards = await client.createStream('ward list', DataClass.NonPHI);
  await client.append(wards, ['{"Name": "north", "free beds": 3}', 'not JSON']);
  const visits = await client.createStream('visits', DataClass.PHI);
  for (const [n, data] of ['{"ward": "a"}', '{"ward": "b"}', '{}'].entries()) {
    await client.append(visits, [{ subject: `patient/${n}`, data }]);
  }
  await using user = await User.signIn(server, 'analyst');
  await user.press('SQL');
  await user.query(`SELECT 'é in ' || w.name, "free beds" FROM "ward list" AS w WHERE id = 0`);
  for (const expression of ["(w.data ->> 'Name')", "data ->> 'free beds'"]) {
    await user.sees('The events have the JSON field');
    await user.press(`Use ${expression}`);
    await user.page.keyboard.press('ControlOrMeta+Enter');
  }
  assert.deepEqual(await user.rows('Result'), [['é in north', '3']]);

  await user.query('SELECT ward FROM visits');
  await user.sees('If ward is a JSON field');
  await user.screenshot('hint');
  assert.deepEqual(await accessed(client, 'analyst'), []);
  await user.press('Check the newest events (audited)');
  await user.sees('The events have the JSON field ward');
  assert.deepEqual(await accessed(client, 'analyst'), ['patient/0', 'patient/1', 'patient/2']);
  await user.query('SELECT wadr FROM visits');
  await user.press('Check the newest events (audited)');
  await user.sees('have no field wadr');
  assert.equal(await user.page.getByRole('button', { name: /^Use/ }).count(), 0);
});

test('a statement that is written after a sample of the past shows its date', async () => {
  await using server = new Server();
  await server.startDev('--demo');
  await using user = await User.signIn(server);
  await user.press('SQL', 'Inpatients 60 days ago');
  await user.rows('Result');
  const date = (await user.page.getByLabel('Time (UTC)').inputValue()).slice(0, 10);
  assert(Date.parse(date) < Date.now() - 59 * DAY_MS);
  await user.query('SELECT count(*) FROM visits');
  await user.sees(`1 row as of ${date}`);
  await user.sees(`This result shows the database at ${date}`);
  assert(Number((await column(user, 'Result', 0))[0]) < 114);
  await user.page.getByText('Download CSV').scrollIntoViewIfNeeded();
  await user.screenshot('past');
  await user.press('Run as of now');
  await user.sees('1 row as of position');
  assert.deepEqual(await user.rows('Result'), [['114']]);
  assert.equal(await user.page.getByLabel('As of').inputValue(), '0');
  await user.hasFocusIn('Query');
});

test('a timeline shows fields as a stream does', async () => {
  await using server = new Server();
  await server.startDev();
  const client = await server.connect();
  const append = async (name: string, data: string): Promise<void> => {
    const stream = await client.createStream(name, DataClass.PHI);
    await client.append(stream, [{ subject: 'patient/7', data }]);
  };
  const note = 'long '.repeat(60).trim();
  await append('bills', `{"note": "${note}", "total": 0.10, "paid": null}`);
  await using user = await User.signIn(server);
  const fields = async (table: string): Promise<string[][]> => [
    ...(await user.rows(table)).map((row) => row.slice(4, -1)),
    await user.page.locator('th.field').allInnerTexts(),
  ];
  const expected = [
    [note, '0.10', 'null'],
    ['note', 'total', 'paid'],
  ];
  await user.press('bills');
  assert.deepEqual(await fields('Events'), expected);
  await user.press('patient/7');
  assert.deepEqual(await fields('Timeline'), expected);

  await append('visits', '{"reason": "say \\"hi\\""}');
  await append('letters', 'not JSON');
  await user.findSubject('patient/7');
  await user.sees('not JSON');
  assert.deepEqual(
    (await column(user, 'Timeline', 4)).map((cell) => cell.replace(/\s+/g, ' ').trim()),
    ['not JSON', 'reason say "hi"', `note ${note.slice(0, 100)}… total 0.10 paid null`],
  );
});

test('a live tail drops the events that are erased while it runs', async () => {
  await using server = new Server();
  await server.startDev('--allow-removal');
  const client = await server.connect();
  const visits = await client.createStream('visits', DataClass.PHI);
  const visit = (n: number) => client.append(visits, [{ subject: `p/${n}`, data: `reason ${n}` }]);
  for (const n of [0, 1, 2]) await visit(n);
  await client.eraseSubject('ticket-0', 'p/0');
  await using user = await User.signIn(server);
  const shows = (expected: string): Promise<unknown> =>
    until(async () => (await user.page.locator('td.data').allInnerTexts()).join() === expected);
  await user.press('visits', 'Live tail');
  await user.sees(/^Live$/);
  await visit(3);
  await shows('reason 3,reason 2,reason 1');
  await client.eraseSubjects('ticket-1', ['p/1', 'p/3']);
  await shows('reason 2');
  await visit(4);
  await shows('reason 4,reason 2');
  assert.doesNotMatch(await user.page.content(), /p\/[013]/);
});
