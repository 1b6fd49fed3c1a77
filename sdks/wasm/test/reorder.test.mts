/** Tests the build step that orders a module's functions for compression. */

import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { test } from '../../typescript/test/harness.mjs';

const [END, CALL, CALL_INDIRECT, DROP, CONST, ADD] = [0x0b, 0x10, 0x11, 0x1a, 0x41, 0x6a];

const counted = (items: (number | number[])[]): number[] => [items.length, ...items.flat()];
const section = (id: number, items: number[][]): number[] => [id, ...counted(counted(items))];
const name = (text: string): number[] => counted([...Buffer.from(text)]);
const path = (relative: string): string => fileURLToPath(new URL(relative, import.meta.url));

/** Reorders a module that imports function 0, has 2 in its table and exports 3. All return i32. */
function reordered(bodies: number[][]): WebAssembly.Module {
  const code = bodies.map((body) => counted([0, ...body, END]));
  const bytes = [
    [0x00, 0x61, 0x73, 0x6d, 1, 0, 0, 0],
    section(1, [[0x60, 0, 1, 0x7f]]),
    section(2, [[...name('host'), ...name('value'), 0, 0]]),
    section(3, [[0], [0], [0]]),
    section(4, [[0x70, 0, 1]]),
    section(7, [[...name('sum'), 0, 3]]),
    section(9, [[0, CONST, 0, END, 1, 2]]),
    section(10, code),
  ];
  const file = path('reordered.wasm');
  writeFileSync(file, new Uint8Array(bytes.flat()));
  execFileSync(process.execPath, [path('../reorder/main.mjs'), file, file], { stdio: 'pipe' });
  return new WebAssembly.Module(new Uint8Array(readFileSync(file)));
}

test('calls, tables and exports follow the functions that move', async () => {
  // The operands look like calls.
  const shared = [CONST, CALL, DROP, 0x43, CALL, 2, CALL, 3, DROP];
  const module = reordered([
    [...shared, CONST, 1],
    [CONST, 20],
    [...shared, CALL, 0, CALL, 1, ADD, CALL, 2, ADD, CONST, 0, CALL_INDIRECT, 0, 0, ADD],
  ]);
  const { exports } = await WebAssembly.instantiate(module, { host: { value: () => 300 } });
  const sum = exports['sum'] as () => number;
  // The name of an exported function is its index.
  assert.equal(sum.name, '2');
  assert.equal(sum(), 341);
});

test('an unsupported instruction fails the build', () => {
  const isNull = [0xd0, 0x70, 0xd1];
  assert.throws(() => reordered([isNull, isNull, isNull]), /opcode 0xd0 is missing/);
});
