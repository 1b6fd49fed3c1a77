/** Conversions and decisions that need no browser. */

import type { Value } from '@kimberlite/wasm';
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from '../../sdks/typescript/test/harness.mjs';
import { renewing } from '../src/auth/oidc.js';
import { csv } from '../src/download.js';
import { stepsOf } from '../src/erasure/steps.js';
import { bytesText, exactTime, indented, jsonFields, time } from '../src/format.js';
import { summarize } from '../src/health/summary.js';
import { ticks } from '../src/sql/chart.js';
import { cell, resultColumn } from '../src/sql/run.js';
import { sorted } from '../src/sql/sort.js';
import {
  errorSpan,
  fieldExpression,
  limited,
  parameterNames,
  parameterValues,
  referenceAt,
} from '../src/sql/statement.js';

test('CSV keeps text as text, disables formulas and keeps numbers exact', () => {
  const path = new URL('../../test-fixtures/spreadsheet-cells.json', import.meta.url);
  const examples = JSON.parse(readFileSync(path, 'utf8')) as [string, string, string][];
  assert.notEqual(examples.length, 0);
  for (const [text, , cell] of examples) {
    assert.equal(csv([[text]]), `\ufeff"${cell.replaceAll('"', '""')}"\r\n`);
  }
  assert.equal(
    csv([['a","b\n', '', null, -1.5, 10 ** 15 - 1, -(10 ** 15), 2n ** 62n]]),
    '\ufeff"a"",""b\n","",,-1.5,999999999999999,"\t-1000000000000000","\t4611686018427387904"\r\n',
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
  const working = { ...health, problem: null, scrub: { ...health.scrub, damagedPlaces: 0 } };
  assert.equal(summarize(working, 0)['Server']?.[2], 'Disk: Only 9 B free');
  const warned = { ...working, disk: { ...health.disk, freeBytes: 50 }, warnings: ['clock'] };
  assert.equal(summarize(warned, 0)['Server']?.[1], 'Needs attention');
});

test('blockers of one kind share a step, except holds and unknown kinds', () => {
  const none = { name: null, stream: null, events: null, until: null, detail: 'from the server' };
  const steps = stepsOf([
    ...['x', 'y'].map((name) => ({ ...none, blocker: 'hold', name, stream: 'a', events: 2 })),
    ...'abcdefg'.split('').map((stream) => ({ ...none, blocker: 'repeat', stream, events: 2 })),
    { ...none, blocker: 'worker', name: 'mailer', until: 60 },
    { ...none, blocker: 'future' },
  ]);
  assert.deepEqual(
    steps.map((step) => step.sentence),
    [
      'The legal hold x protects 2 events in a until it is released.',
      'The legal hold y protects 2 events in a until it is released.',
      'Nothing protects the 14 events kept in a, b, c, d, e and 2 others now.',
      'A worker of mailer may have lost its lease, and its append may still arrive until ' +
        '1970-01-01 00:01:00 UTC.',
      'from the server',
    ],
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
  assert.deepEqual(values('0.250e3'), ['007', null, 250, null]);
  for (const text of ['', '1,5', '1e999', '0x10', '1.2.3']) {
    assert.throws(() => values(text), /\?3 is not a number/);
  }
  for (const text of ['9007199254740993.0', '0.12345678901234567890', '1e-999']) {
    assert.throws(() => values(text), /\?3 has too many digits/);
  }
});

test('an error marks a token only if its position is known', () => {
  assert.equal(errorSpan('SELECT 1', 0), undefined);
  assert.equal(errorSpan('', 0), undefined);
  assert.equal(errorSpan('SELCT 1', 0)?.to, 5);
  assert.equal(errorSpan('SELECT 1 FROM ', 14)?.from, 9);
});

test('JSON fields keep their text, and only an object has fields', () => {
  const fields = (text: string): unknown => [...(jsonFields(Buffer.from(text), 99) ?? ['none'])];
  assert.deepEqual(fields(' {"a" : 1.10e400,"b":{"c":[{},1],"d":{ }}, "\\u0061":2,"":"\\",:}"} '), [
    ['a', '1.10e400'],
    ['b', '{"c":[{},1],"d":{ }}'],
    ['', '"\\",:}"'],
  ]);
  assert.deepEqual(['{}', '{ }'].map(fields), [[], []]);
  for (const text of ['', '[{"a":1}]', '{"a":', '7', `{"a":"${'x'.repeat(99)}"}`]) {
    assert.deepEqual(fields(text), ['none']);
  }
});

test('results are sorted by value, with NULL last', () => {
  const check = (type: string | null, ascending: Value[]): void => {
    const rows = [null, ...ascending.slice(2), ...ascending.slice(0, 2).reverse()].map((v) => [v]);
    const columns = [resultColumn('x', 0, type, rows)];
    const result = { columns, rows, isTruncated: false, position: 0 };
    const sort = (isDescending: boolean): Value[] =>
      sorted(result, { index: 0, isDescending }).flat();
    assert.deepEqual(sort(false), [...ascending, null]);
    assert.deepEqual(sort(true), [...ascending.toReversed(), null]);
  };
  const bytes = [[], [0], [0, 0], [2], [10]].map((list) => Buffer.from(list));
  check(null, [-Infinity, -1.5, 9, 10, 2 ** 53, 2n ** 53n + 1n, 1e19, '', '10', '9', ...bytes]);
  check('text', ['B', 'a', 'ab', '\uff21', '😀']);
  check('timestamp_ns', [-1, 999, 1_800_000_000_000_000_001n, 1_800_000_000_000_000_002n]);
  const huge = ['12345678901234567890.01', '12345678901234567890.02'];
  for (const type of ['decimal', 'DECIMAL(38,2)']) {
    check(type, ['-100', '-12.50', '-0.5', '-0.05', '0', '1.25', '1.5', '9', '10.00', ...huge]);
  }
});

test('decimals and dates are values in CSV, and other strings are not', () => {
  const exported = (type: string, text: string): unknown => {
    const column = resultColumn('x', 0, type, [[text], [null]]);
    return [column.isNumeric, csv([[cell([text], column), cell([null], column)]]).trim()];
  };
  assert.deepEqual(exported('DECIMAL(10,2)', '-12.50'), [true, '-12.50,']);
  assert.deepEqual(exported('text', '-12.50'), [false, '"\t-12.50",']);
  assert.deepEqual(exported('decimal', '12345678901234.56'), [true, '"\t12345678901234.56",']);
  assert.deepEqual(exported('decimal', '0.3333333333333333'), [true, '0.3333333333333333,']);
  assert.deepEqual(exported('date', '2026-01-05'), [false, '2026-01-05,']);
  assert.deepEqual(exported('text', '2026-01-05'), [false, '"\t2026-01-05",']);
  assert.deepEqual(exported('date', '1,=2'), [false, '"\t1,=2",']);
  assert.deepEqual(exported('decimal', '=1+1'), [false, `"'=1+1",`]);
});

test('a field replaces a name with its qualifier and precedence', () => {
  const hint = (sql: string, name: string): unknown => {
    const at = referenceAt(sql, sql.indexOf(name));
    return at && [sql.slice(at.from, at.to), fieldExpression(at, at.name), at.tables.join()];
  };
  const join = 'FROM "a b" AS x JOIN visits v';
  assert.deepEqual(hint(`SELECT -v.n ${join}`, 'v.n'), ['v.n', "(v.data ->> 'n')", 'visits']);
  assert.deepEqual(hint(`SELECT [n] ${join}`, '[n]'), ['[n]', "data ->> 'n'", 'a b,visits']);
  for (const name of ['"it\'s"', 'f(1)', '$x', '7']) {
    assert.equal(hint(`SELECT ${name} FROM t`, name), undefined);
  }
});
