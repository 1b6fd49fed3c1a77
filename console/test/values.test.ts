/** Conversions and decisions that need no browser. */

import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from '../../sdks/typescript/test/harness.mjs';
import { renewing } from '../src/auth/oidc.js';
import { csv } from '../src/download.js';
import { bytesText, exactTime, indented, time } from '../src/format.js';
import { summarize } from '../src/health/summary.js';
import { ticks } from '../src/sql/chart.js';
import { errorSpan, limited, parameterNames, parameterValues } from '../src/sql/statement.js';

test('CSV quotes text, disables formulas and keeps numbers exact', () => {
  const path = new URL('../../test-fixtures/spreadsheet-cells.json', import.meta.url);
  const examples = JSON.parse(readFileSync(path, 'utf8')) as [string, string][];
  assert.notEqual(examples.length, 0);
  for (const [text, cell] of examples) {
    assert.equal(csv([[text]]), `\ufeff"${cell.replaceAll('"', '""')}"\r\n`);
  }
  assert.equal(
    csv([['a","b\n', '', null, -1.5, 2n ** 62n]]),
    '\ufeff"a"",""b\n","",,-1.5,4611686018427387904\r\n',
  );
});

test('a limit is added only where the statement has none', () => {
  for (const sql of [
    `SELECT 'it''s limit (', "limit", [limit], speed_limit /* limit */ FROM t`,
    'WITH a AS (SELECT 1 LIMIT 1) select * FROM a ORDER BY 1',
    'VALUES (1) UNION SELECT 2',
  ]) {
    assert.equal(limited(`${sql}; -- limit`, 5), `${sql} LIMIT 5`);
  }
  for (const sql of ['SELECT 1 limit (SELECT 2)', 'VALUES (1)', 'SELECT 1 UNION VALUES (2)']) {
    assert.equal(limited(sql, 5), sql);
  }
});

test('formatting does not change values', () => {
  assert.equal(
    indented('{"a":12345678901234567890, "a":["\\", {",{}]}'),
    '{\n  "a": 12345678901234567890,\n  "a": [\n    "\\", {",\n    {}\n  ]\n}',
  );
  assert.equal(indented('not, JSON'), 'not, JSON');
  assert.equal(bytesText(Buffer.from('aé'), 2), 'a…');
  assert.equal(bytesText(Buffer.from([0x61, 0xc3])), "x'61c3'");
  assert.equal(exactTime(-1), '1969-12-31T23:59:59.999999999Z');
  assert.deepEqual([1.25, 1e18].map(time), ['1970-01-01 00:00:01.250', '1000000000000000000']);
});

test('an axis spans zero and all values', () => {
  assert.deepEqual(ticks([-3, 42]), [-10, 0, 10, 20, 30, 40, 50]);
  assert.deepEqual([[], [0], [Number.MIN_VALUE]].map(ticks), [
    [0, 1],
    [0, 1],
    [0, 1],
  ]);
});

test('renewal uses each refresh token once, and tolerates an outage until expiry', async () => {
  const tokens = (n: number) =>
    ({
      access_token: `a${n}`,
      refresh_token: `r${n}`,
      expires_in: 60,
      token_type: 'bearer',
    }) as const;
  const used: string[] = [];
  let nowMs = 0;
  const refresh = (token: string) =>
    used.push(token) === 1 ? Promise.resolve(tokens(2)) : Promise.reject(new Error('outage'));
  const token = renewing(tokens(1), refresh, () => nowMs);
  assert.equal(await token(), 'a1');
  nowMs = 30_000;
  assert.deepEqual(await Promise.all([token(), token()]), ['a2', 'a2']);
  nowMs = 60_000;
  assert.equal(await token(), 'a2');
  nowMs = 90_000;
  await assert.rejects(token(), /outage/);
  assert.deepEqual(used, ['r1', 'r2', 'r2']);
});

test('every health problem is flagged', () => {
  const health = {
    version: '1',
    problem: 'the log has failed',
    members: [],
    disk: { dataBytes: 90, freeBytes: 9, totalBytes: 100 },
    backup: { position: 1, timestampMs: 1 },
    encryption: { plaintextBytes: 1, oldKeyBytes: 0 },
    scrub: { rate: 1, bytes: 1, passes: 1, damagedPlaces: 1 },
  };
  const ratings = Object.values(summarize(health, 3 * 86_400_000 + 1));
  assert.deepEqual(
    ratings.map(([tone, headline]) => `${tone} ${headline}`),
    ['bad Unhealthy', 'bad Only 9 B free', 'warn 3 days ago', 'warn Converting', 'bad Damaged'],
  );
});

test('parameters are found outside strings and comments, and numbers stay exact', () => {
  const sql = `SELECT ?, '?'':a', "@b", a$c, ?3, /* ? */ ?, ?1 -- :d`;
  assert.deepEqual(parameterNames(sql), ['?1', '?3', '?4']);
  assert.deepEqual(parameterNames('SELECT :a, @a, $größe'), [':a', ':größe']);
  const values = (text: string): unknown =>
    parameterValues(sql, {
      '?1': { type: 'Text', text: '007' },
      '?3': { type: 'Number', text },
      '?4': { type: 'NULL', text: 'x' },
    });
  assert.deepEqual(values('9007199254740993'), ['007', null, 9007199254740993n, null]);
  assert.deepEqual(values(' -1.5'), ['007', null, -1.5, null]);
  for (const text of ['', '1,5', '1e999']) assert.throws(() => values(text), /\?3 is not a number/);
});

test('an error marks a token only if its position is known', () => {
  assert.equal(errorSpan('SELECT 1', 0), undefined);
  assert.equal(errorSpan('', 0), undefined);
  assert.equal(errorSpan('SELCT 1', 0)?.to, 5);
  assert.equal(errorSpan('SELECT 1 FROM ', 14)?.from, 9);
});
