/** Takes the library's steps of a command, and keeps the numbers between them. @internal */

import * as abi from './generated-abi.js';
import { pack } from './append.js';
import { dataClassOf, past, storedU64, targetStream, text, u64, wrongType } from './arguments.js';
import { hooked } from './before-write.js';
import { TextEncoder } from './builtins.js';
import type { Caller, Start } from './caller.js';
import type * as plans from './command-plan.js';
import type { Position, StreamId } from './ids.js';
import type { U64 } from './native.js';
import { type Page, pageOf } from './page.js';
import { isBytes } from './platform.js';
import { type Answer, queue } from './queue.js';
import type { CallOptions, NewEvent, WriteOptions } from './types.js';

/** The index of each number of `KmbCommand` that changes between steps, and their count. */
const COMMAND = { flags: 0, attributes: 2, traceparentLength: 5, commitPosition: 7, size: 9 };

/** The same for `KmbCommandPart`, whose last six numbers are the snapshot. */
const PART = { flags: 0, newEvents: 8, pageEvents: 9, snapshot: 10, size: 16 };

const utf8 = new TextEncoder();

const bytesOf = (value: string | undefined, name: string): Uint8Array =>
  utf8.encode(value === undefined ? '' : text(value, name));

const flagIf = (isSet: boolean | undefined, flag: number): number => (isSet ? flag : 0);

function joined(pieces: readonly Uint8Array[]): Uint8Array {
  const all = new Uint8Array(pieces.reduce((sum, piece) => sum + piece.length, 0));
  let end = 0;
  for (const piece of pieces) {
    all.set(piece, end);
    end += piece.length;
  }
  return all;
}

/** Returns the flag and the number of a moment. */
function momentOf(asOf: plans.CommandPlan['asOf']): [number, U64] {
  if (asOf === undefined) {
    return [0, 0];
  }
  const { asOf: position, asOfTimeNs } = past(asOf, undefined);
  return asOfTimeNs ? [abi.COMMAND_AS_OF_TIME, asOfTimeNs] : [abi.COMMAND_AS_OF_POSITION, position];
}

/** Returns the numbers of `KmbCommand`, and adds its strings to `pieces`. */
function commandNumbers(plan: plans.CommandPlan, pieces: Uint8Array[]): U64[] {
  const { requestId, fingerprint } = plan;
  if (fingerprint !== undefined && typeof fingerprint !== 'string' && !isBytes(fingerprint)) {
    throw wrongType('fingerprint', 'a Uint8Array, such as a Buffer, or a string', fingerprint);
  }
  const id = bytesOf(requestId, 'requestId');
  const print = isBytes(fingerprint) ? fingerprint : bytesOf(fingerprint, 'fingerprint');
  pieces.push(id, print);
  const [momentFlag, moment] = momentOf(plan.asOf);
  const flags =
    momentFlag |
    flagIf(plan.isLoad, abi.COMMAND_LOAD_ONLY) |
    flagIf(requestId !== undefined, abi.COMMAND_HAS_REQUEST_ID) |
    flagIf(fingerprint !== undefined, abi.COMMAND_HAS_FINGERPRINT);
  return [flags, moment, 0, id.length, print.length, 0, 0, 0, 0];
}

function snapshotNumbers(saved: plans.Progress | undefined): U64[] {
  if (!saved) {
    return [0, 0, 0, 0, 0, 0];
  }
  const { resumeOffset, position, eventCount, lastOffset, lastTimestampNs, version = 0 } = saved;
  const counts = [resumeOffset, position, eventCount, lastOffset];
  if (!counts.every(Number.isInteger)) {
    throw new TypeError('snapshot needs integers for its position, offsets and eventCount');
  }
  return [...counts, lastTimestampNs, version].map((value) => storedU64(value, 'snapshot'));
}

/** Returns the numbers of `KmbCommandPart`, and adds its strings to `pieces`. */
function partNumbers(part: plans.PartPlan, pieces: Uint8Array[]): U64[] {
  const { createStream, expectedVersion, maxAttempts = 0 } = part;
  const stream = targetStream(part.stream);
  const strings = [
    bytesOf(typeof stream === 'string' ? stream : '', 'stream'),
    bytesOf(part.subject, 'subject'),
    bytesOf(part.summaryTypes.map((type) => `${type}\0`).join(''), 'summaryType'),
  ];
  pieces.push(...strings);
  const flags =
    flagIf(part.skipRemoved, abi.PART_SKIP_REMOVED) |
    flagIf(part.isAppendOnly, abi.PART_APPEND_ONLY) |
    flagIf(part.subject !== undefined, abi.PART_HAS_SUBJECT) |
    flagIf(createStream !== undefined, abi.PART_CREATE_STREAM) |
    flagIf(expectedVersion !== undefined, abi.PART_EXPECT_VERSION) |
    flagIf(part.snapshot?.whole === true, abi.PART_WHOLE);
  return [
    flags,
    typeof stream === 'string' ? 0 : stream,
    ...strings.map(({ length }) => length),
    createStream === undefined ? 0 : dataClassOf(createStream, 'createStream'),
    Math.min(maxAttempts, Number.MAX_SAFE_INTEGER),
    expectedVersion === undefined ? 0 : u64(expectedVersion, 'expectedVersion'),
    0,
    0,
    ...snapshotNumbers(part.snapshot),
  ];
}

/** @internal */
export class NativeCommandSteps implements plans.CommandSteps {
  #numbers: U64[];
  readonly #text: Uint8Array;
  readonly #call: CallOptions;
  /** The stream for the spans. */
  readonly #target: StreamId | string | undefined;

  constructor(
    private readonly caller: Caller,
    plan: plans.CommandPlan,
  ) {
    const pieces: Uint8Array[] = [];
    this.#numbers = commandNumbers(plan, pieces);
    for (const part of plan.parts) {
      this.#numbers.push(...partNumbers(part, pieces));
    }
    this.#text = joined(pieces);
    this.#call = { timeoutMs: plan.timeoutMs, signal: plan.signal };
    this.#target = plan.parts.length === 1 ? plan.parts[0]?.stream : undefined;
  }

  get flags(): number {
    return Number(this.#numbers[COMMAND.flags]);
  }

  get commitPosition(): Position {
    return Number(this.#numbers[COMMAND.commitPosition]);
  }

  hooked(events: NewEvent[], stream: StreamId | string): NewEvent[] | undefined {
    const { beforeWrite } = this.caller.client;
    return beforeWrite && hooked(beforeWrite, events, stream);
  }

  step(parts: readonly plans.PartInput[]): Promise<Page> {
    const numbers = this.#numbers;
    parts.forEach(({ events, isModified }, index) => {
      const start = COMMAND.size + index * PART.size;
      const flags = Number(numbers[start + PART.flags]);
      numbers[start + PART.flags] = flags | flagIf(isModified, abi.PART_MODIFIED);
      numbers[start + PART.newEvents] = events.length;
    });
    const events = parts.flatMap((part) => part.events);
    const isWrite = events.length > 0;
    const start: Start = (client, timeoutMs, tag, span) => {
      const traceparent = isWrite ? (span?.options<WriteOptions>({}).traceparent ?? '') : '';
      const strings = traceparent ? joined([this.#text, utf8.encode(traceparent)]) : this.#text;
      // The call must follow the packing directly, because the next batch reuses the same buffer.
      const packed = pack(events);
      span?.sending(packed);
      numbers[COMMAND.attributes] = packed.attributes;
      numbers[COMMAND.traceparentLength] = traceparent.length;
      const { data, lengths } = packed;
      return queue.commandStep(client, numbers, strings, data, lengths, timeoutMs, tag);
    };
    const decode = (answer: Answer): Page => {
      const [payload, next] = answer.payload as [unknown, U64[]];
      this.#numbers = next;
      return pageOf({ number: (index) => answer.number(index), payload });
    };
    return this.caller.run(isWrite ? 'append' : 'read', this.#target, start, decode, this.#call);
  }

  #partNumber(part: number, index: number): U64 {
    return this.#numbers[COMMAND.size + part * PART.size + index] ?? 0;
  }

  #hasPartFlag(part: number, flag: number): boolean {
    return (Number(this.#partNumber(part, PART.flags)) & flag) !== 0;
  }

  output(part: number): plans.PartOutput {
    const pageEvents = Number(this.#partNumber(part, PART.pageEvents));
    return { isReset: this.#hasPartFlag(part, abi.PART_RESET), pageEvents };
  }

  progress(part: number): ReturnType<plans.CommandSteps['progress']> {
    const stored = (index: number): U64 => this.#partNumber(part, PART.snapshot + index);
    return {
      resumeOffset: Number(stored(0)),
      position: Number(stored(1)),
      eventCount: Number(stored(2)),
      lastOffset: Number(stored(3)),
      lastTimestampNs: String(stored(4)),
      version: Number(stored(5)),
      whole: this.#hasPartFlag(part, abi.PART_WHOLE),
    };
  }
}
