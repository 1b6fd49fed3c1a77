/** The shared cases for optional fields, and for finding stored values again in SQL. */

import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { inspect } from 'node:util';
import { z } from 'zod';
import './addon.mjs';
import { DataClass, ErrorReason, type Param } from '@kimberlite/client';
import { recordedEvent, testClient } from '@kimberlite/client/testing';
import { EventCodec, type EventDecodeError, type TypedEvent } from '@kimberlite/client/typed';
import { test } from '../test/harness.mjs';

interface Fixture {
  optional_fields: { cases: { name: string; data: string; decoded?: object; field?: string }[] };
  stored_values: Record<'find' | 'exclude' | 'read' | 'read_bytes', string> & { events: string[] };
}

const file = new URL('../../../test-fixtures/typed-events.json', import.meta.url);
const fixture = JSON.parse(readFileSync(file, 'utf8')) as Fixture;

test('a key may be missing if its field is nullable or has a default', () => {
  const phone = z.string().nullable().default(null);
  const payer = z.object({ name: z.string(), share: z.int(), phone, rank: z.int().default(1) });
  const billed = z.object({
    patient: z.string(),
    debt: z.int(),
    insured: z.boolean(),
    payer,
    others: z.array(payer),
    note: z.string().nullable().default(null),
    discount: z.int().nullable().default(null),
    currency: z.string().default('EUR'),
    reminders: z.int().default(3),
    priority: z.int().nullable().default(5),
  });
  const codec = new EventCodec<TypedEvent>({ billed: (json) => billed.parse(json) });
  for (const { name, data, decoded, field } of fixture.optional_fields.cases) {
    const decode = () => codec.decode(recordedEvent({ type: 'billed', data }));
    if (decoded !== undefined) {
      const value = { type: 'billed', data: decoded };
      assert.deepEqual(decode(), value, name);
      assert.deepEqual(codec.decode(recordedEvent(codec.encode(value))), value, name);
      continue;
    }
    assert.throws(decode, (error: EventDecodeError) => {
      assert.equal(error.reason, ErrorReason.InvalidData, name);
      assert.match(error.message, new RegExp(`the field \\S*${field} `), name);
      return !inspect(error).includes('SECRET');
    });
  }
});

/** Rows are not typed at run time: SQL has no booleans, and a time is its text. */
function asType(example: unknown, value: unknown): unknown {
  if (example instanceof Uint8Array) return Uint8Array.from(value as Uint8Array);
  if (example instanceof Date) return new Date(value as string);
  if (typeof example === 'bigint') return BigInt(value as number | bigint);
  return typeof example === 'boolean' ? value === 1 : value;
}

test('a parameter finds each stored value, and a row returns it', async () => {
  const { events, find, exclude, read, read_bytes: readBytes } = fixture.stored_values;
  const fields = { sampled: { at: 'date', count: 'bigint', raw: 'bytes' } } as const;
  const codec = new EventCodec<{
    type: 'sampled';
    data: { at: Date; count: bigint; raw: Uint8Array };
  }>({ sampled: null }, { fields });
  const values = events.flatMap(
    (data) => codec.decode(recordedEvent({ type: 'sampled', data })) ?? [],
  );
  assert.equal(values.length, 2);
  await using client = await testClient();
  await client.createStream('samples', DataClass.NonPHI);
  await client.append(
    'samples',
    values.map((value) => codec.encode(value)),
  );
  for (const [id, { data }] of values.entries()) {
    for (const [key, value] of Object.entries<unknown>(data)) {
      const query = async (sql: string, ...params: unknown[]): Promise<unknown[]> =>
        (await client.query(sql.replace('KEY', key), params as Param[])).tuples.flat();
      assert.deepEqual(await query(find, value), [id], key);
      assert.deepEqual(await query(exclude, value), [1 - id], key);
      const cells = await query(value instanceof Uint8Array ? readBytes : read);
      assert.deepEqual(asType(value, cells[id]), value, key);
    }
  }
});
