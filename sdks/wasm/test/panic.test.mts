/** Tests a panic in the module: each call fails with an error, and a new client works. */

import assert from 'node:assert/strict';
import { Client, PanicError, fromCloudEvents, loadModule } from '../dist/index.js';
import { Server } from './server.mjs';
import { test } from '../../typescript/test/harness.mjs';

const [I32, F64] = [0x7f, 0x7c];
const END = 0x0b;

/**
 * The functions that the package calls, in a module that traps as soon as an operation is started.
 */
const FUNCTIONS: readonly (readonly [string, takes: number[], gives: number[], body: number[]])[] =
  [
    ['start_up', [], [], []],
    ['set_log_level', [I32], [], []],
    ['allocate', [I32], [I32], [0x41, 8]],
    ['start', [I32, I32, I32, I32], [], [0x00]],
    ['from_cloud_events', [I32, I32], [I32], [0x00]],
    ['next_done', [], [I32], [0x41, 0]],
    ['next_wake_ms', [], [F64], [0x44, 0, 0, 0, 0, 0, 0, 0xf0, 0x7f]],
  ];

/** Bytes or items after their count, which always fits into one byte. */
const counted = (items: readonly (number | number[])[]): number[] => [
  items.length,
  ...items.flat(),
];

/** Writes the module in the binary format of section 5 of the WebAssembly specification. */
function brokenModule(): Promise<WebAssembly.Module> {
  const section = (id: number, items: number[][]): number[] => [id, ...counted(counted(items))];
  const name = (text: string): number[] => counted([...Buffer.from(text)]);
  return WebAssembly.compile(
    new Uint8Array([
      ...[0x00, 0x61, 0x73, 0x6d, 1, 0, 0, 0],
      ...section(
        1,
        FUNCTIONS.map(([, takes, gives]) => [0x60, ...counted(takes), ...counted(gives)]),
      ),
      ...section(
        3,
        FUNCTIONS.map((_, index) => [index]),
      ),
      ...section(5, [[0, 1]]),
      ...section(7, [
        [...name('memory'), 2, 0],
        ...FUNCTIONS.map(([is], at) => [...name(is), 0, at]),
      ]),
      ...section(
        10,
        FUNCTIONS.map(([, , , body]) => counted([0, ...body, END])),
      ),
    ]),
  );
}

test('a panic ends the calls of its client, but not of others', async () => {
  await using server = await Server.start();
  await using client = await Client.connect(server.options);
  await loadModule(await brokenModule());
  await assert.rejects(Client.connect(server.options), PanicError);
  assert.throws(() => fromCloudEvents('[]'), PanicError);
  assert.deepEqual(await client.streams(), []);
  await loadModule();
  assert.deepEqual(fromCloudEvents('[]'), []);
  await using next = await Client.connect(server.options);
  assert.deepEqual(await next.streams(), []);
});
