/** Converts between the scenario driver's JSON and JavaScript values. */

import type { DataClass, StreamId } from '@kimberlite/client';

/** The arguments of a call, or a record among them. The interpreter guarantees their types. */
export class Arguments {
  constructor(readonly all: Readonly<Record<string, unknown>>) {}

  has(key: string): boolean {
    return key in this.all;
  }

  flag(key: string): boolean {
    return this.all[key] === true;
  }

  text(key: string): string {
    return this.all[key] as string;
  }

  /** A large integer is a bigint, which the SDK accepts even where the declared type does not. */
  number(key: string): number {
    return this.all[key] as number;
  }

  time(key: string): bigint {
    return BigInt(this.number(key));
  }

  stream(key: string): StreamId {
    return this.all[key] as StreamId;
  }

  nameOrId(): StreamId | string {
    return (this.all['stream_name'] ?? this.all['stream']) as StreamId | string;
  }

  dataClass(key: string): DataClass {
    return this.all[key] as DataClass;
  }

  texts(key: string): string[] {
    return this.all[key] as string[];
  }

  numbers(key: string): number[] {
    return this.all[key] as number[];
  }

  record(key: string): Arguments {
    return new Arguments(this.all[key] as Record<string, unknown>);
  }

  records(key: string): Arguments[] {
    return (this.all[key] as Record<string, unknown>[]).map((one) => new Arguments(one));
  }

  /** Returns a record with its keys in camel case, as the SDK's options have them. */
  options(key: string): object {
    const camel = (name: string): string =>
      name.replace(/_(\w)/g, (_, letter: string) => letter.toUpperCase());
    const entries = Object.entries(this.all[key] ?? {});
    return Object.fromEntries(entries.map(([name, value]) => [camel(name), value as unknown]));
  }

  get call(): { timeoutMs: number | undefined } {
    return { timeoutMs: this.number('timeout_ms') };
  }
}

/** A number that is returned as a float even if it has no fraction. */
export class Float {
  constructor(readonly value: number) {}
}

export function decode(_: string, value: unknown): unknown {
  const form = (value ?? {}) as { int?: string; float?: string; hex?: string; times?: number };
  if (form.hex !== undefined) {
    const once = Buffer.from(form.hex, 'hex');
    return Buffer.alloc(once.length * (form.times ?? 1), once);
  }
  if (form.int !== undefined) {
    return BigInt(form.int);
  }
  return form.float === undefined ? value : Number(form.float);
}

/** An object becomes the list of its fields. */
export function encode(value: unknown): unknown {
  if (value instanceof Uint8Array) {
    return { hex: Buffer.from(value).toString('hex') };
  }
  if (value instanceof Float) {
    return { float: String(value.value) };
  }
  if (typeof value === 'bigint') {
    return { int: String(value) };
  }
  return typeof value === 'object' && value !== null ? Object.values(value).map(encode) : value;
}
