/** An empty Node program, for comparison: it answers each line with 0. */

import { createInterface } from 'node:readline/promises';

/** Runs the garbage collector, if Node was started with --expose-gc. */
export function collect(): void {
  (globalThis as { gc?: () => void }).gc?.();
}

/** Answers each line of standard input. */
export async function answerLines(
  answer: (words: string[]) => Promise<number | string>,
): Promise<void> {
  for await (const line of createInterface({ input: process.stdin })) {
    process.stdout.write(`${await answer(line.trim().split(' '))}\n`);
  }
}

if (process.argv[1]?.endsWith('empty.mjs') === true) {
  await answerLines(([word]) => {
    if (word === 'hold') {
      collect();
    }
    return Promise.resolve(0);
  });
}
