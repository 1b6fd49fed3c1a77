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

/** An exact number, such as `-12.50`. */
export class Decimal {
  static readonly PATTERN = /^-?\d+(\.\d+)?$/;

  constructor(private readonly digits: string) {}

  toString(): string {
    return this.digits;
  }
}

export type CsvValue = string | number | bigint | Decimal | boolean | null;

// The CLI has the same rule. Both are tested with test-fixtures/spreadsheet-cells.json.
const FORMULA = /^[\t\r\n]|^[\s\p{Cc}]*[=+\-@＝＋－＠]/u;
/** A sum would skip a number such as `-40.00` if it had an apostrophe. */
const SIGNED_NUMBER = /^ *[+-][$€£¥]?[.,]?\d[\d.,\u00a0\u202f]*(?:[eE][+-]?\d+)? *(?:[$€£¥%] *)?$/u;
/** A spreadsheet whose separator is not a comma ignores the quotes, and starts a cell here. */
const BREAK_BEFORE_FORMULA = /[;\t\r\n](?="*[=+\-@＝＋－＠])/gu;

function csvField(value: CsvValue): string {
  if (typeof value !== 'string') return String(value ?? '');
  // Spreadsheets evaluate formulas even inside quotes.
  const isFormula = FORMULA.test(value) && !SIGNED_NUMBER.test(value);
  const text = value.replace(BREAK_BEFORE_FORMULA, "$&'");
  return `"${isFormula ? "'" : ''}${text.replaceAll('"', '""')}"`;
}

/** Formats RFC 4180 CSV, with the byte order mark that Excel needs to recognize UTF-8. */
export function csv(rows: readonly (readonly CsvValue[])[]): string {
  return `\ufeff${rows.map((row) => `${row.map(csvField).join(',')}\r\n`).join('')}`;
}
