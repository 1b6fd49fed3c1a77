/** Files for the user. Their names never contain a subject, because browsers keep a history. */

/** Some browsers read the URL only after the user has chosen where to save the file. */
const URL_LIFETIME_MS = 60_000;

export function download(name: string, parts: BlobPart[]): void {
  const link = document.createElement('a');
  link.href = URL.createObjectURL(new Blob(parts, { type: 'application/octet-stream' }));
  link.download = name;
  link.click();
  setTimeout(() => URL.revokeObjectURL(link.href), URL_LIFETIME_MS);
}

/** A time or number that is already formatted. A spreadsheet should convert it. */
export class Formatted {
  constructor(private readonly text: string) {}

  toString(): string {
    return this.text;
  }
}

/** An exact number, such as `-12.50`. */
export class Decimal extends Formatted {
  static readonly PATTERN = /^-?\d+(\.\d+)?$/;
}

/** Returns a date or time from SQL as such. Any other string in its column stays text. */
export function calendarValue(text: string): CsvValue {
  return /^\d[\d :.TZ-]*$/.test(text) ? new Formatted(text) : text;
}

export type CsvValue = string | number | bigint | Formatted | boolean | null;

// The rules below are those of the CLI's `--format excel`. Both are tested with
// test-fixtures/spreadsheet-cells.json.
const FORMULA = /^[\t\r\n]|^[\s\p{Cc}]*[=+\-@＝＋－＠]/u;
const SIGNED_NUMBER = /^ *[+-][$€£¥]?[.,]?\d[\d.,\u00a0\u202f]*(?:[eE][+-]?\d+)? *(?:[$€£¥%] *)?$/u;
/** A spreadsheet whose separator is not a comma ignores the quotes, and starts a cell here. */
const BREAK_BEFORE_FORMULA = /[;\t\r\n](?="*[=+\-@＝＋－＠])/gu;
const MONTHS =
  'jan|feb|mar|apr|may|jun|jul|aug|sep|oct|nov|dec|jän|mär|mrz|mai|okt|dez|fév|fev|avr|jui|aoû|' +
  'déc|ene|abr|ago|dic|gen|mag|giu|lug|set|ott|out|maa|mei|maj|sty|lut|kwi|cze|lip|sie|wrz|paź|' +
  'lis|gru';
/** The words within values such as `1e5`, `9 a`, `9:00 PM`, `2026-01-05T09:00` and `5 March`. */
const VALUE_WORD = new RegExp(
  String.raw`(?<!\p{Alpha})(?:(?<=[\d.,])(?:e(?=[\d+-])|t(?=.*:))|(?<= )[ap]|(?<=.)[ap]m|` +
    String.raw`(?:${MONTHS})\p{Alpha}*)(?!\p{Alpha})`,
  'gisu',
);
const LETTER = /\p{Alpha}/u;

/** Whether a spreadsheet in some language reads a string as a number, date, time or boolean. */
function isConverted(text: string): boolean {
  if (/^(?:true|false)$/i.test(text) || (/^[+-]/.test(text) && !LETTER.test(text))) return true;
  return /\d/.test(text) && !LETTER.test(text.replace(VALUE_WORD, ''));
}

/** Spreadsheets convert values and evaluate formulas even inside quotes. */
function guardFor(text: string): string {
  const isFormula = FORMULA.test(text) && !SIGNED_NUMBER.test(text);
  // An invisible tab keeps a value as text, and also disables a formula that starts with a sign.
  if (isConverted(text) && (/^[+-]/.test(text) || !isFormula)) return '\t';
  return isFormula ? "'" : '';
}

/** Spreadsheets keep 15 digits. The 16 places of a quotient are rounded already. */
function isRounded(value: CsvValue): boolean {
  if (!(value instanceof Decimal)) {
    const isInteger = typeof value === 'bigint' || Number.isSafeInteger(value);
    return isInteger && /\d{16}/.test(String(value));
  }
  const digits = value.toString().replace(/\.\d{16}$/, '');
  return /[1-9]\d{14,}[1-9]/.test(digits.replace('.', ''));
}

function csvField(value: CsvValue): string {
  const text = String(value ?? '');
  if (typeof value !== 'string' && !isRounded(value)) return text;
  return `"${guardFor(text)}${text.replace(BREAK_BEFORE_FORMULA, "$&'").replaceAll('"', '""')}"`;
}

/** Formats RFC 4180 CSV, with the byte order mark that Excel needs to recognize UTF-8. */
export function csv(rows: readonly (readonly CsvValue[])[]): string {
  return `\ufeff${rows.map((row) => `${row.map(csvField).join(',')}\r\n`).join('')}`;
}
