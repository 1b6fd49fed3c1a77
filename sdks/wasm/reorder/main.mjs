/**
 * Usage: node main.mjs INPUT.wasm OUTPUT.wasm
 *
 * Orders a module's functions for compression. Gzip only finds repetitions within 32 KB, and the
 * linker leaves similar functions further apart. Only function indexes change.
 */

import { readFileSync, writeFileSync } from 'node:fs';
import { reorder } from './binary.mjs';

/** @typedef {import('./binary.mjs').Definition} Definition */

/** Functions are similar if they share byte sequences of this length. */
const SEQUENCE_BYTES = 5;
/** A sequence that occurs in more functions compresses well in any order. */
const MAX_OWNERS = 1000;
/** Placing a function of this size halves all earlier scores, so near functions count most. */
const HALVING_BYTES = 8000;

/**
 * For each function and each of its rare sequences, lists the functions that contain the sequence.
 * @type {(functions: Definition[]) => number[][][]}
 */
function sharedSequences(functions) {
  /** @type {Map<number, number[]>} */
  const owners = new Map();
  const all = functions.map(({ body }, i) => {
    const lists = [];
    for (let start = 0; start + SEQUENCE_BYTES <= body.length; start++) {
      const sequence = body.readUIntLE(start, SEQUENCE_BYTES);
      const list = owners.get(sequence) ?? [];
      if (list.at(-1) === i) continue;
      list.push(i);
      owners.set(sequence, list);
      lists.push(list);
    }
    return lists;
  });
  return all.map((lists) => lists.filter((list) => list.length <= MAX_OWNERS));
}

/**
 * Repeatedly picks the function that is most similar to those just placed.
 * @type {(functions: Definition[]) => Definition[]}
 */
function bySimilarity(functions) {
  const shared = sharedSequences(functions);
  const weights = functions.map(({ body }) => 1 / Math.sqrt(body.length));
  const scores = new Float64Array(functions.length);
  const remaining = [...functions.keys()];
  const sorted = [];
  while (remaining.length > 0) {
    const next = remaining.reduce((best, i) => (scores[i] > scores[best] ? i : best));
    remaining.splice(remaining.indexOf(next), 1);
    sorted.push(functions[next]);
    const decay = HALVING_BYTES / (HALVING_BYTES + functions[next].body.length);
    for (const i of remaining) scores[i] *= decay;
    for (const owners of shared[next]) {
      for (const i of owners) scores[i] += weights[i] / owners.length;
    }
  }
  return sorted;
}

const [input, output] = process.argv.slice(2);
writeFileSync(output, reorder(readFileSync(input), bySimilarity));
