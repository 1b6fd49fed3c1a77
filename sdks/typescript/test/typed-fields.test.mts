/** A codec preserves each field's value or names the field, and reads other languages' names. */

import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { inspect } from 'node:util';
import { runInNewContext } from 'node:vm';
import { z } from 'zod';
import './addon.mjs';
import { DataClass, ErrorReason, InvalidArgumentError } from '@kimberlite/client';
import { recordedEvent, testClient } from '@kimberlite/client/testing';
import { Aggregate, EventCodec, type TypedEvent } from '@kimberlite/client/typed';
import { test } from '../test/harness.mjs';

type Json = Record<string, unknown>;
type Validator = ((json: Json) => object) | null;

/** Returns a codec of one type, as functions from data to JSON and back. */
function codecOf(validate: Validator, fields?: object, camelCase = false) {
  const options = { fields: fields && { e: fields }, camelCase };
  const codec = new EventCodec<TypedEvent>({ e: validate }, options);
  return {
    write: (data: object) => codec.encode({ type: 'e', data }).data as string,
    read: (data: string) => codec.decode(recordedEvent({ type: 'e', data }))?.data as Json,
  };
}

const parser = (shape: z.ZodRawShape): Validator => {
  const schema = z.object(shape);
  return (json) => schema.parse(json);
};

function assertNames(call: () => unknown, field: string): void {
  assert.throws(call, (error: Error) => {
    assert.ok(error instanceof InvalidArgumentError, error);
    assert.ok(error.message.includes(`the field ${field} `), `${field}: ${error.message}`);
    return !inspect(error).includes('SECRET');
  });
}

const camel = (name: string): string => name.replace(/_(.)/g, (_, c: string) => c.toUpperCase());

test('the shared cases pass', () => {
  const file = new URL('../../../test-fixtures/typed-fields.json', import.meta.url);
  const { cases } = JSON.parse(readFileSync(file, 'utf8')) as {
    cases: { name: string; type: string; data: string; decoded?: Json; field?: string }[];
  };
  const team = z.object({ teamLead: z.string().optional() });
  const admitted = codecOf(
    parser({
      patientId: z.string(),
      roomNumber: z.int().optional(),
      careTeam: team.optional(),
      pastTeams: z.array(team).optional(),
      labels: z.record(z.string(), z.string()).optional(),
    }),
  );
  // JavaScript has no class for a day, a time of day or a duration, so they stay strings.
  const measured = codecOf(
    parser({
      sampleId: z.bigint(),
      rawData: z.instanceof(Uint8Array).optional(),
      takenOn: z.iso.date().optional(),
      timeOfDay: z.iso.time().optional(),
      waitTime: z
        .string()
        .regex(/^P(\d+D)?T|^[\d.]+:/)
        .optional(),
    }),
    { sampleId: 'bigint', rawData: 'bytes' },
  );
  for (const { name, type, data, decoded, field = '' } of cases) {
    const { read } = type === 'admitted' ? admitted : measured;
    if (!decoded) {
      assertNames(() => read(data), camel(field));
      assert.throws(() => read(data), { reason: ErrorReason.InvalidData });
      continue;
    }
    const expected = JSON.parse(JSON.stringify(decoded).replace(/"[a-z_]+":/g, camel)) as Json;
    if (type === 'measured') {
      const stored = JSON.parse(data) as Record<string, string | undefined>;
      expected['sampleId'] = BigInt(/-?\d+/.exec(data)?.[0] ?? '');
      expected['rawData'] &&= new Uint8Array(Buffer.from(stored['raw_data'] ?? '', 'base64'));
      expected['waitTime'] &&= stored['wait_time'];
    }
    assert.deepEqual(read(data), expected, name);
    if (type === 'admitted') {
      assertReadsAs(codecOf(null).read(data), expected);
    }
  }
});

/** Checks that each expected property can be read, whether or not it is enumerable. */
function assertReadsAs(value: unknown, expected: unknown): void {
  if (typeof expected !== 'object' || expected === null) {
    assert.equal(value, expected);
    return;
  }
  for (const [key, item] of Object.entries(expected)) {
    assertReadsAs((value as Json)[key], item);
  }
}

class Money {
  constructor(readonly cents: number) {}
  euros(): number {
    return this.cents / 100;
  }
}

class Secret {
  constructor(readonly text: string) {}
  toJSON(): string {
    return '***';
  }
}

const at = new Date('2026-03-01T12:00:00.123Z');
const bytes = new Uint8Array([0, 255, 254, 128]);

test('ordinary types are stored in the common formats and restored', () => {
  const iso = '"2026-03-01T12:00:00.123Z"';
  const cases: [unknown, string, (z.ZodType | undefined)?, unknown?][] = [
    [[1.5, 'a', null, { b: true }], '[1.5,"a",null,{"b":true}]'],
    [2 ** 60, '1.152921504606847e+18'],
    [1e20, '100000000000000000000'],
    [5n, '5', undefined, 'bigint'],
    [2n ** 64n - 1n, '18446744073709551615', z.bigint(), 'bigint'],
    [1152921504606847000n, '1152921504606847000', z.coerce.bigint()],
    [at, iso, undefined, 'date'],
    [at, iso, z.date(), 'date'],
    [at, iso, z.coerce.date()],
    [null, 'null', undefined, 'date'],
    [[{ at }], `[{"at":${iso}}]`, undefined, [{ at: 'date' }]],
    [{ a_b: 1n, aB: 2n }, '{"a_b":1,"aB":2}', undefined, { '*': 'bigint' }],
    [bytes, '"AP/+gA=="', undefined, 'bytes'],
    [Buffer.from(bytes), '"AP/+gA=="', z.base64().transform((s) => Buffer.from(s, 'base64'))],
    [new Set(['a']), '["a"]', z.array(z.string()).transform((items) => new Set(items))],
    [new Map([['a', 1]]), '{"a":1}', z.any().transform((o: Json) => new Map(Object.entries(o)))],
    [new URL('a://b/c'), '"a://b/c"', z.string().transform((url) => new URL(url))],
    [new Money(5), '{"cents":5}', z.any().transform((m: Money) => new Money(m.cents))],
  ];
  for (const [value, json, schema, kind] of cases) {
    const validate = schema ? parser({ value: schema }) : null;
    const { write, read } = codecOf(validate, kind ? { value: kind } : undefined);
    assert.equal(write({ value }), `{"value":${json}}`);
    assert.deepEqual(read(write({ value })), { value });
  }
  const foreign = runInNewContext('({ at: new Date(0), list: [{}] })') as object;
  assert.match(codecOf(null, { at: 'date' }).write(foreign), /1970/);
});

test('a value that would change is rejected with its path', () => {
  const cycle: Json = {};
  cycle['next'] = cycle;
  const hidden = Object.defineProperty({ a: 1 }, 'toJSON', { value: () => ({ a: 2 }) });
  const values = [NaN, -Infinity, 1n, at, bytes, undefined, () => 1, Symbol(), new Set(), /a/];
  const instances = [new Money(1), new Secret('SECRET'), new Error('SECRET'), new Float32Array(1)];
  for (const validate of [null, (json: Json) => json, parser({ owner: z.any() })]) {
    const { write } = codecOf(validate);
    for (const value of [...values, ...instances, Object.create({ a: 1 }) as object]) {
      assertNames(() => write({ owner: { tags: [0, 'SECRET', value] } }), 'owner.tags[2]');
    }
    assertNames(() => write({ owner: cycle }), 'owner.next');
    assertNames(() => write({ owner: { 'SECRET@example.com': NaN } }), 'owner.*');
  }
  assertNames(() => codecOf(null).write({ hidden }), 'hidden.a');
  const secret = parser({ pin: z.string().transform((text) => new Secret(text)) });
  assertNames(() => codecOf(secret).write({ pin: new Secret('SECRET') }), 'pin');
  assertNames(() => codecOf(parser({ id: z.coerce.number() })).write({ id: 2n ** 60n }), 'id');
  assertNames(() => codecOf(parser({ at: z.date() })).write({ at }), 'at');
  assertNames(() => codecOf(null, { at: 'date' }).write({ at: new Date(NaN) }), 'at');
  const doubling = parser({ dose: z.number().transform((dose) => 2 * dose) });
  assertNames(() => codecOf(doubling).write({ dose: 1 }), 'dose');
});

test("the validator's result is stored", async () => {
  const user = z.object({ name: z.string().trim(), id: z.string().default(randomUUID) });
  const users = new Aggregate({
    codec: new EventCodec<TypedEvent>({ registered: (json) => user.parse(json) }),
    initial: () => ({}),
    evolve: (_, event) => event.data,
    createStream: DataClass.PHI,
  });
  await using client = await testClient();
  const data = { name: ' Ada ', password: 'SECRET', seen: at };
  const { state } = await users.execute(client, 'users', () => [{ type: 'registered', data }]);
  assert.deepEqual(Object.keys(state), ['name', 'id']);
  assert.equal(String((await client.read('users'))[0]?.data), JSON.stringify(state));
  assert.deepEqual((await users.load(client, 'users')).state, state);
});

test('an integer is never rounded', () => {
  const text = '{"a":[ -9007199254740993,0.12345678901234567],"b":"\\": 9007199254740993"}';
  const expected = { a: [-9007199254740993n, 0.12345678901234566], b: '": 9007199254740993' };
  assert.deepEqual(codecOf(null).read(text), expected);
  const upcasters = { old: ['e', (json: Json) => json] } as const;
  const upcasting = new EventCodec<TypedEvent>({ e: null }, { upcasters });
  assert.deepEqual(upcasting.decode(recordedEvent({ type: 'old', data: text }))?.data, expected);
  assertNames(() => codecOf(parser({ a: z.number() })).read('{"a":9007199254740993}'), 'a');
  assertNames(() => codecOf(null, { a: 'number' }).read('{"a":9007199254740993}'), 'a');
  assertNames(() => codecOf(null, { a: 'bigint' }).read('{"a":9007199254740993.0}'), 'a');
  const mixed = codecOf(parser({ a: z.number(), b: z.coerce.bigint() }));
  assertNames(() => mixed.read('{"a":1152921504606847000,"b":1152921504606847000}'), 'a');
  assert.throws(() => codecOf(null).read(`{"a":${'9'.repeat(400)}}`), /308 digits/);
});

test('a declared field is converted exactly or named', () => {
  const { read } = codecOf(null, { at: 'date', byName: { '*': ['bytes'] } });
  assert.deepEqual(read('{"At":"2026-03-01t14:00:00.123000+02:00"}'), { at });
  const times = ['02-30T12:00:00Z', '03-01T12:00:00', '03-01T24:00:00Z', '03-01T12:00:00.0001Z'];
  for (const time of times) {
    assertNames(() => read(`{"at":"2026-${time}"}`), 'at');
  }
  assertNames(() => read('{"by_name":{"SECRET":["AA==","A"]}}'), 'byName.*[1]');
  assertNames(() => read('{"byName":[]}'), 'byName');
  assert.throws(() => codecOf(null, { at: 'Date' }), /fields\.e\.at must be/);
  assert.throws(() => new EventCodec({}, { fields: { a: {} } }), /not registered/);
  interface Dated {
    type: 'e';
    data: { at?: Date; ids: Record<string, bigint[]> };
  }
  assert.ok(new EventCodec<Dated>({ e: null }, { fields: { e: { ids: { '*': ['bigint'] } } } }));
  // @ts-expect-error -- A declaration must match the field's type.
  assert.ok(new EventCodec<Dated>({ e: null }, { fields: { e: { at: 'bigint' } } }));
});

test('any kind of validator finds a field under another spelling', () => {
  const shape = { roomNumber: z.number().default(0) };
  const validators: Validator[] = [
    (json) => z.strictObject(shape).parse(json),
    (json) => z.looseObject(shape).parse(json),
    ({ roomNumber = 0 }) => ({ roomNumber }),
    (json) => (Object.hasOwn(json, 'roomNumber') ? json : {}),
  ];
  for (const validate of validators) {
    const { read } = codecOf(validate);
    for (const key of ['room_number', 'roomNumber', 'RoomNumber', 'room_number']) {
      assert.deepEqual(structuredClone(read(`{"${key}":12}`)), { roomNumber: 12 });
    }
  }
  const both = codecOf(({ userId, userID }) => ({ userId, userID }));
  assert.deepEqual(both.read('{"userID":1}'), { userId: undefined, userID: 1 });
  assertNames(() => both.read('{"user_id":1}'), 'userID');
  const labels = codecOf(parser({ labels: z.record(z.string(), z.number()) }));
  assertNames(() => labels.read('{"Labels":{"SECRET":""}}'), 'labels.*');
  const manual = codecOf((json) => ({ a: json['a'], b: (json['b'] as string).trim() }));
  assertNames(() => manual.read('{"a":1,"B":2}'), 'b');
});

test('without a validator, a field is readable as stored and in camelCase', () => {
  const text = '{"room_number":12,"roles":{"Admin":true},"rates":{"ward_a":1},"a_b":1,"a-b":2}';
  const data = codecOf(null, { rates: 'json' }).read(text);
  assert.deepEqual([data['roomNumber'], data['room_number']], [12, 12]);
  assert.deepEqual(structuredClone(data), JSON.parse(text));
  assert.deepEqual(data, JSON.parse(text));
  assertReadsAs(data, { roles: { admin: undefined }, rates: { wardA: undefined } });
  assert.throws(() => data['aB'], /ambiguous/);
  data['roomNumber'] = 13;
  assert.match(JSON.stringify(data), /"roomNumber":13/);
  for (const validate of [(json: Json) => json, (json: Json) => ({ ...json })]) {
    const passed = codecOf(validate).read('{"care_team":{"team_lead":"n7"}}');
    assertReadsAs(passed, { careTeam: { teamLead: 'n7' } });
  }
  assert.deepEqual(codecOf(null, { roomNumber: 'json' }).read('{"ROOMNUMBER":1}'), {
    roomNumber: 1,
  });
});

test('with camelCase, fields are renamed, and the keys of a map are not', () => {
  const fields = { careTeam: {}, pastTeams: [{}], rates: 'json' };
  const { read, write } = codecOf(null, fields, true);
  const text =
    '{"room_number":12,"care_team":{"TeamLead":"a"},"past_teams":[{"team_lead":"b"}],' +
    '"rates":{"ward_a":1}}';
  const teams = { careTeam: { teamLead: 'a' }, pastTeams: [{ teamLead: 'b' }] };
  const expected = { roomNumber: 12, ...teams, rates: { ward_a: 1 } };
  assert.deepEqual({ ...read(text) }, expected);
  assert.deepEqual(read(write({ ...read(text), roomNumber: 13 })), { ...expected, roomNumber: 13 });
  const bare = codecOf(null, undefined, true);
  assert.deepEqual({ ...bare.read('{"RoomNumber":12}') }, { roomNumber: 12 });
  assertNames(() => bare.read('{"wards":[{},{"ward_SECRET":1,"ward_a":1}]}'), 'wards[1]');
  assertNames(() => bare.read('{"room_number":1,"roomNumber":2}'), 'roomNumber');
  assertNames(() => bare.write({ room_number: 12 }), 'room_number');
});

test('a time with microseconds is truncated only on request', () => {
  const time = '2026-03-01T12:00:00.123999+00:00';
  const text = JSON.stringify({ at: time });
  assert.throws(() => codecOf(null, { at: 'date' }).read(text), /string, or as 'truncatedDate'/);
  assert.deepEqual(codecOf(null).read(text), { at: time });
  const { read, write } = codecOf(null, { at: 'truncatedDate' });
  assert.deepEqual(read(text), { at });
  assert.deepEqual(read(write({ at })), { at });
  assertNames(() => read('{"at":"2026-02-30T12:00:00.123456Z"}'), 'at');
});

test('events of released versions decode as before', () => {
  const numbers = '{"a":100000000000000000000,"b":9007199254740992,"c":1e+21}';
  assert.deepEqual(codecOf(null).read(numbers), { a: 1e20, b: 2 ** 53, c: 1e21 });
  const padded = '{"ns":1772366400123000000}';
  for (const { read } of [codecOf(parser({ ns: z.number() })), codecOf(null, { ns: 'number' })]) {
    assert.deepEqual(read(padded), JSON.parse(padded));
  }
  const buffer = '{"raw":{"type":"Buffer","data":[0,255,254,128]}}';
  const { read, write } = codecOf(({ raw }) => ({ raw: Buffer.from(raw as number[]) }));
  assert.equal(write(read(buffer)), buffer);
  assert.deepEqual(codecOf(null, { raw: 'bytes' }).read(buffer), { raw: bytes });
  class Deposit {
    amount = 1;
    note = undefined;
  }
  assert.equal(codecOf(null).write(new Deposit()), '{"amount":1}');
});

test('generated values are restored if declared, and otherwise restored or named', () => {
  let seed = 74;
  const below = (limit: number): number => (seed = (seed * 48271) % 2147483647) % limit;
  const integer = (): bigint =>
    BigInt(below(2e9) - 1e9) * BigInt(below(2e9)) * 10n ** BigInt(below(3));
  const leaves: [unknown, z.ZodType, () => unknown][] = [
    ['bigint', z.bigint(), () => integer() >> BigInt(below(3) * 8)],
    ['json', z.number(), () => Number(integer()) / 10 ** below(20)],
    [
      'json',
      z.string(),
      () => `${String.fromCharCode(below(2) ? 92 : below(65536))}":${integer()}`,
    ],
    ['date', z.date(), () => new Date(below(2e9) * 1001)],
    [
      'bytes',
      z.instanceof(Uint8Array),
      () => Uint8Array.from({ length: below(5) }, () => below(256)),
    ],
  ];
  const generate = (depth: number, kind = below(depth > 2 ? 1 : 4)): (typeof leaves)[0] => {
    if (kind === 0 || kind === 1) {
      return leaves[below(leaves.length)] ?? assert.fail();
    }
    if (kind === 2) {
      const [field, schema, value] = generate(depth + 1);
      return [[field], z.array(schema), () => Array.from({ length: below(3) }, value)];
    }
    const parts = ['aB', 'c_d', 'Ef'].slice(below(3)).map((n) => [n, generate(depth + 1)] as const);
    const each = <T,>(pick: (part: (typeof leaves)[0]) => T): Record<string, T> =>
      Object.fromEntries(parts.map(([name, part]) => [name, pick(part)]));
    return [each((p) => p[0]), z.object(each((p) => p[1])), () => each((p) => p[2]())];
  };
  let rejected = 0;
  for (let round = 0; round < 150; round += 1) {
    const [fields, schema, value] = generate(0, 3);
    const validate = (json: Json) => schema.parse(json) as object;
    const data = value() as object;
    for (const { read, write } of [null, validate].map((v) => codecOf(v, fields as object))) {
      assert.deepEqual(read(write(data)), data);
    }
    for (const { read, write } of [null, validate].map((v) => codecOf(v))) {
      let text: string;
      try {
        text = write(data);
      } catch (error) {
        assert.match(String(error), /the field (aB|c_d|Ef)/);
        rejected += 1;
        continue;
      }
      assert.deepEqual(read(text), data);
    }
  }
  assert.ok(rejected > 25 && rejected < 275, String(rejected));
});
