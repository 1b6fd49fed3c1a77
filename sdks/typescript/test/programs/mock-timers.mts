/**
 * Runs the contract for fake timers under those of node:test, with a frozen `performance` too.
 *
 *     node mock-timers.mjs before|after|removed INDEX TYPED OPTIONS
 *
 * The timers are replaced before or after the import of the modules INDEX and TYPED, or are absent.
 */

import { mock } from 'node:test';
import { type Subject, contract } from '../fake-timer-contract.mjs';

const [when, index = '', typed = '', options = ''] = process.argv.slice(2);

function stopTime(): void {
  mock.timers.enable();
  mock.method(performance, 'now', () => 0);
}

if (when === 'before') {
  stopTime();
} else if (when === 'removed') {
  for (const name of ['setImmediate', 'TextEncoder', 'TextDecoder', 'structuredClone']) {
    Reflect.deleteProperty(globalThis, name);
  }
}
const subject = {
  sdk: (await import(index)) as unknown,
  typed: (await import(typed)) as unknown,
  options: JSON.parse(options) as unknown,
} as Subject;
if (when === 'after') {
  stopTime();
}
await Promise.all(contract.map((one) => one.run(subject)));
console.log('passed');
