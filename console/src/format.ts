/** Formats values for display. All times are in UTC, as in SQL. */

export function count(value: number): string {
  return value.toLocaleString('en-US');
}

export function plural(value: number, noun: string): string {
  return `${count(value)} ${noun}${value === 1 ? '' : 's'}`;
}

export function size(bytes: number): string {
  const power = Math.min(Math.floor(Math.log10(Math.max(bytes, 1)) / 3), 5);
  return power === 0
    ? `${bytes} B`
    : `${(bytes / 1000 ** power).toFixed(1)} ${' kMGTP'.charAt(power)}B`;
}

export function duration(ms: number): string {
  const units = [
    ['day', 86_400_000],
    ['hour', 3_600_000],
    ['minute', 60_000],
  ] as const;
  const [name, length] = units.find(([, unit]) => ms >= 2 * unit) ?? ['second', 1000];
  return plural(Math.floor(ms / length), name);
}

/** Formats Unix seconds. A number outside the calendar stays a number. */
export function time(seconds: number): string {
  const date = new Date(Math.round(seconds * 1000));
  if (Number.isNaN(date.getTime())) return String(seconds);
  return date
    .toISOString()
    .replace('T', ' ')
    .replace(/(\.000)?Z$/, '');
}

/** Formats Unix nanoseconds in RFC 3339. */
export function exactTime(ns: number | bigint): string {
  const second = 1_000_000_000n;
  const fraction = ((BigInt(ns) % second) + second) % second;
  const whole = time(Number((BigInt(ns) - fraction) / second)).replace(' ', 'T');
  return `${whole}.${String(fraction).padStart(9, '0')}Z`;
}

/** Escapes characters that are invisible or reorder the text around them. */
export function visible(text: string): string {
  return text.replace(
    /(?![\n\t])[\p{Cc}\p{Bidi_Control}\u200b\ufeff]/gu,
    (character) => `\\u${character.charCodeAt(0).toString(16).padStart(4, '0')}`,
  );
}

/** Whether a string has only spaces and invisible characters. */
export function isBlank(text: string): boolean {
  return /^[\s\p{Cc}\p{Cf}]*$/u.test(text);
}

/** Quotes a name, and makes its spaces visible. */
export function quoted(name: string): string {
  return `“${visible(name).replace(/\s/g, '␣')}”`;
}

/** Decodes UTF-8, or returns undefined. A prefix may end inside a character. */
export function utf8(bytes: Uint8Array, isPrefix = false): string | undefined {
  try {
    const decoder = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true });
    return decoder.decode(bytes, { stream: isPrefix });
  } catch {
    return undefined;
  }
}

/** Returns bytes as text if they are UTF-8, and otherwise as an SQL blob literal. */
export function bytesText(bytes: Uint8Array, maxBytes = Infinity): string {
  const start = bytes.subarray(0, maxBytes);
  const isPrefix = start.length < bytes.length;
  const hex = (byte: number): string => byte.toString(16).padStart(2, '0');
  const text = utf8(start, isPrefix) ?? `x'${Array.from(start, hex).join('')}'`;
  return isPrefix ? `${text}…` : text;
}

const MAX_INDENT = 20;
const JSON_TOKEN = /"(?:[^"\\]|\\.)*"|\{\}|\[\]|[{}[\],:]|\s+/g;

function isJson(text: string): boolean {
  try {
    JSON.parse(text);
    return true;
  } catch {
    return false;
  }
}

/** Indents JSON. Serializing the parsed value would round numbers and drop repeated keys. */
export function indented(text: string): string {
  if (!isJson(text)) return text;
  let depth = 0;
  const line = (step: number): string => `\n${'  '.repeat(Math.min((depth += step), MAX_INDENT))}`;
  return text.replace(JSON_TOKEN, (token) => {
    if (token === '{' || token === '[') return token + line(1);
    if (token === '}' || token === ']') return line(-1) + token;
    if (token === ',') return token + line(0);
    return token === ':' ? ': ' : token.trim();
  });
}

/**
 * Returns the JSON text of each field of an object, or undefined for other or larger data. Numbers
 * keep their digits, and a repeated key keeps its first value, as in SQL.
 */
export function jsonFields(data: Uint8Array, maxBytes: number): Map<string, string> | undefined {
  const text = data.length <= maxBytes ? utf8(data) : undefined;
  if (!text?.trimStart().startsWith('{') || !isJson(text)) return undefined;
  const fields = new Map<string, string>();
  let depth = 0;
  let keyAt = 0;
  let valueAt = 0;
  for (const { 0: token, index } of text.matchAll(JSON_TOKEN)) {
    if (depth === 1 && token === ':') valueAt = index + 1;
    if (depth === 1 && (token === ',' || token === '}') && valueAt > keyAt) {
      const key = JSON.parse(text.slice(keyAt, valueAt - 1)) as string;
      if (!fields.has(key)) fields.set(key, text.slice(valueAt, index).trim());
    }
    if (token === '{' || token === '[') depth += 1;
    if (token === '}' || token === ']') depth -= 1;
    if (depth === 1 && (token === '{' || token === ',')) keyAt = index + 1;
  }
  return fields;
}
