/**
 * Reads a WebAssembly module and writes it with its functions in another order. It supports what
 * rustc emits by default and rejects other instructions and sections.
 * Format: https://webassembly.github.io/spec/core/binary/
 */

/** @typedef {(Buffer | number)[]} Parts Bytes to copy, and the function indexes between them. */

const HEADER_BYTES = 8;
const [CUSTOM, FUNCTION, EXPORT, ELEMENT, CODE] = [0, 3, 7, 9, 10];
/** Types, imports, tables, memories, globals, data and the data count have no function indexes. */
const COPIED_SECTIONS = [1, 2, 4, 5, 6, 11, 12];
const [END, CALL, F32_CONST, F64_CONST, REF_FUNC, PREFIX] = [0x0b, 0x10, 0x43, 0x44, 0xd2, 0xfc];
const BR_TABLE = 0x0e;

/** The first and last opcode of a range, and how many integers follow such an opcode. */
const OPERANDS = [
  [0x00, 0x01, 0], // unreachable, nop
  [0x02, 0x04, 1], // block, loop, if
  [0x05, 0x05, 0], // else
  [0x0b, 0x0b, 0], // end
  [0x0c, 0x0d, 1], // br, br_if
  [0x0f, 0x0f, 0], // return
  [0x11, 0x11, 2], // call_indirect
  [0x1a, 0x1b, 0], // drop, select
  [0x20, 0x24, 1], // locals and globals
  [0x28, 0x3e, 2], // loads and stores
  [0x3f, 0x42, 1], // memory.size, memory.grow, integer constants
  [0x45, 0xc4, 0], // arithmetic
  [0xfc00, 0xfc07, 0], // saturating conversions
  [0xfc0a, 0xfc0a, 2], // memory.copy
  [0xfc0b, 0xfc0b, 1], // memory.fill
];

/** Reads bytes and splits them at function indexes. */
class Reader {
  #bytes;
  #position = 0;
  #partStart = 0;
  /** @type {Parts} */
  #parts = [];

  constructor(/** @type {Buffer} */ bytes) {
    this.#bytes = bytes;
  }

  get done() {
    return this.#position === this.#bytes.length;
  }

  byte() {
    return this.#bytes.readUInt8(this.#position++);
  }

  /** Reads an unsigned LEB128 integer, or skips a signed one. */
  integer() {
    for (let value = 0, factor = 1; ; factor *= 128) {
      const byte = this.byte();
      value += (byte & 127) * factor;
      if (byte < 128) return value;
    }
  }

  /** Takes `count` bytes; by default, a length prefix gives the count. */
  take(count = this.integer()) {
    this.#position += count;
    return this.#bytes.subarray(this.#position - count, this.#position);
  }

  /** @type {<T>(element: () => T, length?: number) => T[]} */
  list(element, length = this.integer()) {
    return Array.from({ length }, element);
  }

  functionIndex() {
    this.#parts.push(this.#bytes.subarray(this.#partStart, this.#position), this.integer());
    this.#partStart = this.#position;
  }

  /** Reads an instruction and returns its opcode. */
  instruction() {
    const byte = this.byte();
    const opcode = byte === PREFIX ? PREFIX * 256 + this.integer() : byte;
    if (opcode === CALL || opcode === REF_FUNC) {
      this.functionIndex();
    } else if (opcode === F32_CONST || opcode === F64_CONST) {
      this.take(opcode === F32_CONST ? 4 : 8);
    } else if (opcode === BR_TABLE) {
      this.list(() => this.integer(), this.integer() + 1);
    } else {
      const range = OPERANDS.find((known) => known[0] <= opcode && opcode <= known[1]);
      if (!range) throw new Error(`opcode 0x${opcode.toString(16)} is missing from OPERANDS`);
      for (let left = range[2]; left > 0; left--) this.integer();
    }
    return opcode;
  }

  parts() {
    return [...this.#parts, this.#bytes.subarray(this.#partStart)];
  }
}

/** @type {(body: Buffer) => Parts} */
function splitFunction(body) {
  const reader = new Reader(body);
  // Local variables are pairs of a count and a type.
  reader.list(() => [reader.integer(), reader.byte()]);
  while (!reader.done) reader.instruction();
  return reader.parts();
}

/** @type {(id: number, reader: Reader) => Parts} */
function splitSection(id, reader) {
  if (id === EXPORT) {
    reader.list(() => {
      reader.take();
      const isFunction = reader.byte() === 0;
      return isFunction ? reader.functionIndex() : reader.integer();
    });
  } else if (id === ELEMENT) {
    reader.list(() => {
      if (reader.integer() !== 0) throw new Error('only element segments of kind 0 are supported');
      while (reader.instruction() !== END);
      reader.list(() => reader.functionIndex());
    });
  } else if (id === CUSTOM) {
    const name = reader.take().toString();
    if (!['producers', 'target_features'].includes(name)) {
      throw new Error(`section "${name}" is not supported; strip the module's symbols`);
    }
  } else if (!COPIED_SECTIONS.includes(id)) {
    throw new Error(`section ${id} is not supported`);
  }
  return reader.parts();
}

/** @type {(value: number) => Buffer} */
function integer(value) {
  return value < 128 ? Buffer.of(value) : Buffer.of((value & 127) | 128, ...integer(value >>> 7));
}

/** @type {(bytes: Buffer) => Buffer} */
const sized = (bytes) => Buffer.concat([integer(bytes.length), bytes]);
/** @type {(elements: Buffer[]) => Buffer} */
const list = (elements) => Buffer.concat([integer(elements.length), ...elements]);

/** @typedef {{ index: number, type: number, body: Buffer }} Definition */

/**
 * Returns an equivalent module whose functions are in the order that `sort` returns.
 * @type {(module: Buffer, sort: (functions: Definition[]) => Definition[]) => Buffer}
 */
export function reorder(module, sort) {
  const imports = WebAssembly.Module.imports(new WebAssembly.Module(module));
  // Imported functions have the first indexes.
  const first = imports.filter(({ kind }) => kind === 'function').length;
  const file = new Reader(module);
  const header = file.take(HEADER_BYTES);
  const sections = [];
  while (!file.done) sections.push({ id: file.byte(), reader: new Reader(file.take()) });

  const [types, code] = [FUNCTION, CODE].map((id) => sections.find((s) => s.id === id).reader);
  const signatures = types.list(() => types.integer());
  const sorted = sort(
    code
      .list(() => code.take())
      .map((body, i) => ({ index: first + i, type: signatures[i], body })),
  );

  const moved = new Map(sorted.map(({ index }, i) => [index, first + i]));
  if (moved.size !== signatures.length) throw new Error('the order omits a function');
  const join = (/** @type {Parts} */ parts) =>
    Buffer.concat(parts.map((p) => (typeof p === 'number' ? integer(moved.get(p) ?? p) : p)));
  const content = (/** @type {number} */ id, /** @type {Reader} */ reader) => {
    if (id === FUNCTION) return list(sorted.map(({ type }) => integer(type)));
    if (id === CODE) return list(sorted.map(({ body }) => sized(join(splitFunction(body)))));
    return join(splitSection(id, reader));
  };
  const written = sections.flatMap(({ id, reader }) => [Buffer.of(id), sized(content(id, reader))]);
  const result = Buffer.concat([header, ...written]);
  if (!WebAssembly.validate(result)) throw new Error('the reordered module is invalid');
  return result;
}
