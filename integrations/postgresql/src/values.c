// Converts Kimberlite's values to a column's type. Errors never contain the value, because
// PostgreSQL writes them to its log.
//
// Invariant: the database's encoding changes no result. A character that it lacks is an error, even
// in a column in which other misfits become NULL.

#include "kimberlite_fdw.h"

#include <math.h>

#include "catalog/pg_type.h"
#include "common/int.h"
#include "common/shortest_dec.h"
#include "mb/pg_wchar.h"
#include "utils/builtins.h"
#include "utils/fmgrprotos.h"
#include "utils/jsonb.h"
#include "utils/numeric.h"

// Doubles represent every integer up to this magnitude.
#define MAX_EXACT_DOUBLE (INT64CONST(1) << 53)

// Returns NULL for a cell that is null or not valid text.
static char *cell_utf8(const Cell *cell) {
  if (cell->type == KMB_PARAM_INT64) return psprintf(INT64_FORMAT, cell->integer);
  if (cell->type == KMB_PARAM_FLOAT64) return double_to_shortest_decimal(cell->real);
  // The check also rejects NUL.
  if (!cell->bytes || !pg_verify_mbstr(PG_UTF8, cell->bytes, cell->length, true)) return NULL;
  char *text = palloc(cell->length + 1);
  memcpy(text, cell->bytes, cell->length);
  text[cell->length] = '\0';
  return text;
}

static char *from_utf8(char *text) {
  if (!text || GetDatabaseEncoding() == PG_UTF8) return text;
  char *converted = pg_any_to_server(text, (int)strlen(text), PG_UTF8);
  // EUC_JP and others map two characters to one, after which a condition would miss the value.
  if (pg_database_encoding_max_length() > 1 && strcmp(kfdw_to_utf8(converted), text) != 0) {
    ereport(ERROR, errcode(ERRCODE_UNTRANSLATABLE_CHARACTER),
            errmsg("a character has no exact equivalent in encoding \"%s\"",
                   GetDatabaseEncodingName()));
  }
  return converted;
}

char *kfdw_cell_string(const Cell *cell) { return from_utf8(cell_utf8(cell)); }

// Returns the code unit of a JSON escape such as \u00fc, or 0 if the text does not start with one.
static pg_wchar escaped_unit(const char *text) {
  if (text[0] != '\\' || text[1] != 'u') return 0;
  const char *digits = pnstrdup(text + 2, 4);
  return strspn(digits, "0123456789abcdefABCDEF") == 4 ? strtoul(digits, NULL, 16) : 0;
}

// Replaces JSON's escapes of characters beyond ASCII with UTF-8, in place. jsonb_in would convert
// them itself, but its error for a missing character is also its error for \u0000.
static char *unescape(char *json) {
  if (!json || GetDatabaseEncoding() == PG_UTF8) return json;
  char *to = json;
  for (const char *from = json; *from;) {
    pg_wchar code = escaped_unit(from);
    pg_wchar second = is_utf16_surrogate_first(code) ? escaped_unit(from + 6) : 0;
    bool is_pair = is_utf16_surrogate_second(second);
    if (is_pair) code = surrogate_pair_to_codepoint(code, second);
    if (code < 0x80 || is_utf16_surrogate_first(code) || is_utf16_surrogate_second(code)) {
      if (from[0] == '\\' && from[1]) *to++ = *from++;
      *to++ = *from++;
    } else {
      to += pg_utf_mblen(unicode_to_utf8(code, (unsigned char *)to));
      from += is_pair ? 12 : 6;
    }
  }
  *to = '\0';
  return json;
}

typedef struct Input {
  PGFunction function;
  const char *text;
  int32 typmod;
  Datum value;
} Input;

static void call_input(void *argument) {
  Input *input = argument;
  input->value = DirectFunctionCall3(input->function, CStringGetDatum(input->text),
                                     ObjectIdGetDatum(InvalidOid), Int32GetDatum(input->typmod));
}

static bool is_misfit(int sqlstate) {
  return kfdw_is_data_error(sqlstate) ||
         ERRCODE_TO_CATEGORY(sqlstate) == ERRCODE_PROGRAM_LIMIT_EXCEEDED;
}

// Calls a built-in input function, and returns whether it accepts the text.
static bool try_input(PGFunction function, const char *text, int32 typmod, Datum *value) {
  Input input = {function, text, typmod, 0};
  bool is_valid = text && !kfdw_attempt(call_input, &input, is_misfit);
  *value = input.value;
  return is_valid;
}

// Whether jsonb has every key of the valid JSON text. Of a repeated key it keeps the last value,
// whereas Kimberlite's conditions use the first.
static bool has_all_keys(Jsonb *jsonb, const char *text) {
  uint32 keys = 0;
  for (; *text; text++) {
    keys += *text == ':';
    if (*text != '"') continue;
    for (text++; *text != '"'; text++) text += *text == '\\';
  }
  if (keys == (JB_ROOT_IS_OBJECT(jsonb) ? JB_ROOT_COUNT(jsonb) : 0)) return true;
  JsonbIterator *iterator = JsonbIteratorInit(&jsonb->root);
  JsonbValue value;
  JsonbIteratorToken token;
  while ((token = JsonbIteratorNext(&iterator, &value, false)) != WJB_DONE)
    keys -= token == WJB_KEY;
  return keys == 0;
}

// Overwrites each occurrence of a word with a zero and spaces.
static void replace_with_zero(char *text, const char *word) {
  for (char *at = strstr(text, word); at; at = strstr(at, word)) {
    memset(at, ' ', strlen(word));
    *at = '0';
  }
}

// Whether a value that jsonb has rejected is JSON nevertheless. The type json checks only the
// syntax. An object also counts if its only flaws are those of lax encoders, because Kimberlite
// reads its fields: NaN, Infinity, control characters and invalid UTF-8.
static bool is_json(const Cell *cell) {
  if (!cell->bytes) return false;
  char *text = palloc(cell->length + 1);
  memcpy(text, cell->bytes, cell->length);
  text[cell->length] = '\0';
  bool is_object = text[strspn(text, " \t\r\n")] == '{';
  if (!is_object && !pg_verify_mbstr(PG_UTF8, text, cell->length, true)) return false;
  for (int i = 0; i < cell->length; i++) {
    // ASCII is valid in every encoding that the database can have.
    if (IS_HIGHBIT_SET(text[i])) text[i] = '?';
    if (is_object && text[i] < ' ') text[i] = ' ';
  }
  if (is_object) {
    replace_with_zero(text, "NaN");
    replace_with_zero(text, "Infinity");
  }
  Input input = {json_in, text, -1, 0};
  ErrorData *error = kfdw_attempt(call_input, &input, is_misfit);
  // The other errors are limits, such as that of nesting.
  return !error || !kfdw_is_data_error(error->sqlerrcode);
}

static bool to_integer(const Cell *cell, int64 *integer) {
  bool is_whole = cell->type == KMB_PARAM_FLOAT64 && cell->real == rint(cell->real) &&
                  fabs(cell->real) <= MAX_EXACT_DOUBLE;
  *integer = is_whole ? (int64)cell->real : cell->integer;
  return is_whole || cell->type == KMB_PARAM_INT64;
}

// Nanoseconds are rounded down, which the conditions on times take into account.
static bool to_timestamptz(const Cell *cell, const Column *column, Datum *value) {
  int64 time;
  if (!to_integer(cell, &time)) return false;
  if (column->remote_type == REMOTE_NANOSECONDS) {
    time = floor_divide(time, NS_PER_US);
  } else if (column->remote_type != REMOTE_SECONDS ||
             pg_mul_s64_overflow(time, USECS_PER_SEC, &time)) {
    return false;
  }
  if (pg_sub_s64_overflow(time, UNIX_TO_POSTGRES_US, &time)) return false;
  *value = TimestampTzGetDatum(time);
  return IS_VALID_TIMESTAMP(time);
}

static bool to_numeric(const Cell *cell, int32 typmod, Datum *value) {
  if (cell->type == KMB_PARAM_INT64 && typmod < 0) {
    *value = NumericGetDatum(int64_to_numeric(cell->integer));
    return true;
  }
  // A declared scale must not round the value.
  const char *text = kfdw_cell_string(cell);
  Datum exact;
  return try_input(numeric_in, text, typmod, value) &&
         (typmod < 0 || (try_input(numeric_in, text, -1, &exact) &&
                         DatumGetBool(DirectFunctionCall2(numeric_eq, *value, exact))));
}

static bool convert(const Cell *cell, const Column *column, Datum *value) {
  int64 integer;
  char *string;
  switch (column->type) {
    case INT8OID:
      if (!to_integer(cell, &integer)) return false;
      *value = Int64GetDatum(integer);
      return true;
    case BOOLOID:
      *value = BoolGetDatum(cell->integer == 1);
      return cell->type == KMB_PARAM_INT64 && (cell->integer == 0 || cell->integer == 1);
    case FLOAT8OID:
      *value = Float8GetDatum(cell->type == KMB_PARAM_INT64 ? (double)cell->integer : cell->real);
      return cell->type == KMB_PARAM_FLOAT64 ||
             (cell->type == KMB_PARAM_INT64 && cell->integer >= -MAX_EXACT_DOUBLE &&
              cell->integer <= MAX_EXACT_DOUBLE);
    case BYTEAOID:
      if (!cell->bytes) return false;
      *value = PointerGetDatum(cstring_to_text_with_len(cell->bytes, cell->length));
      return true;
    case TEXTOID:
      // Bytes never equal a string in Kimberlite, so only a column without conditions takes them.
      if (cell->type == KMB_PARAM_BYTES && column->remote_type != REMOTE_BLOB) return false;
      string = kfdw_cell_string(cell);
      if (string) *value = CStringGetTextDatum(string);
      return string != NULL;
    case JSONBOID:
      string = from_utf8(unescape(cell_utf8(cell)));
      return try_input(jsonb_in, string, -1, value) && has_all_keys(DatumGetJsonbP(*value), string);
    case TIMESTAMPTZOID: return to_timestamptz(cell, column, value);
    case NUMERICOID: return to_numeric(cell, column->typmod, value);
    case DATEOID: return try_input(date_in, kfdw_cell_string(cell), -1, value);
    default:
      ereport(ERROR, errcode(ERRCODE_FDW_INVALID_DATA_TYPE),
              errmsg("column \"%s\" has the unsupported type %s", column->name,
                     format_type_be(column->type)),
              errhint("Use bigint, boolean, bytea, date, double precision, jsonb, numeric, text or "
                      "timestamptz."));
  }
}

static const char *describe_place(const RowPlace *place) {
  if (!place->offset || place->offset->type != KMB_PARAM_INT64) {
    return psprintf("in \"%s\"", place->table);
  }
  const char *stream = place->stream ? kfdw_cell_string(place->stream) : NULL;
  return psprintf("at offset " INT64_FORMAT " of stream \"%s\"", place->offset->integer,
                  stream ? stream : place->table);
}

static const char *remedy(const Column *column) {
  if (column->type == JSONBOID || column->type == TEXTOID) {
    return psprintf(
        "Read it from a bytea column with the option column_name '%s', or set this "
        "column's option or_null to 'true' to get NULL for such values.",
        column->remote_name);
  }
  bool has_unit =
      column->remote_type == REMOTE_SECONDS || column->remote_type == REMOTE_NANOSECONDS;
  if (column->type == TIMESTAMPTZOID && !has_unit) {
    return "Set its option remote_type to timestamp or timestamp_ns.";
  }
  return "Change the column's type, for example to text or bytea.";
}

Datum kfdw_cell_datum(const Cell *cell, Column *column, const RowPlace *place, bool *is_null) {
  Datum value = 0;
  *is_null = cell->type == KMB_PARAM_NULL;
  if (*is_null || convert(cell, column, &value)) return value;
  if (column->null_rule == NULL_FOR_NONE ||
      (column->null_rule == NULL_FOR_NON_JSON && is_json(cell))) {
    const char *where = describe_place(place);
    ereport(ERROR, errcode(ERRCODE_DATA_EXCEPTION),
            errmsg("a value of column \"%s\" %s cannot be represented as %s", column->name, where,
                   format_type_with_typemod(column->type, column->typmod)),
            errhint("%s", remedy(column)));
  }
  if (!column->has_warned) {
    ereport(WARNING,
            errmsg("column \"%s\" is NULL where %s cannot hold the data", column->name,
                   format_type_be(column->type)),
            errhint("A bytea column with the option column_name '%s' has the exact value.",
                    column->remote_name));
  }
  column->has_warned = true;
  *is_null = true;
  return 0;
}
