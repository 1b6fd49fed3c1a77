// Converts Kimberlite's values to a column's type. Errors never contain the value, because
// PostgreSQL writes them to its log.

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

char *kfdw_cell_string(const Cell *cell) {
  if (cell->type == KMB_PARAM_INT64) return psprintf(INT64_FORMAT, cell->integer);
  if (cell->type == KMB_PARAM_FLOAT64) return double_to_shortest_decimal(cell->real);
  // The check also rejects NUL.
  if (!cell->bytes || !pg_verify_mbstr(PG_UTF8, cell->bytes, cell->length, true)) return NULL;
  char *text = palloc(cell->length + 1);
  memcpy(text, cell->bytes, cell->length);
  text[cell->length] = '\0';
  return GetDatabaseEncoding() == PG_UTF8 ? text : pg_any_to_server(text, cell->length, PG_UTF8);
}

// Calls a built-in input function. These hold no resources other than memory, so their errors can
// be discarded without a subtransaction.
static bool try_input(PGFunction input, const char *text, int32 typmod, Datum *value) {
  MemoryContext context = CurrentMemoryContext;
  volatile bool is_valid = text != NULL;
  if (!is_valid) return false;
  PG_TRY();
  {
    *value = DirectFunctionCall3(input, CStringGetDatum(text), ObjectIdGetDatum(InvalidOid),
                                 Int32GetDatum(typmod));
  }
  PG_CATCH();
  {
    MemoryContextSwitchTo(context);
    int category = ERRCODE_TO_CATEGORY(geterrcode());
    if (category != ERRCODE_DATA_EXCEPTION && category != ERRCODE_PROGRAM_LIMIT_EXCEEDED &&
        category != ERRCODE_FEATURE_NOT_SUPPORTED) {
      PG_RE_THROW();
    }
    FlushErrorState();
    is_valid = false;
  }
  PG_END_TRY();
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
      string = kfdw_cell_string(cell);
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

Datum kfdw_cell_datum(const Cell *cell, Column *column, bool *is_null) {
  Datum value = 0;
  *is_null = cell->type == KMB_PARAM_NULL;
  if (*is_null || convert(cell, column, &value)) return value;
  if (!column->or_null || column->type != JSONBOID) {
    bool lacks_unit = column->type == TIMESTAMPTZOID && column->remote_type != REMOTE_SECONDS &&
                      column->remote_type != REMOTE_NANOSECONDS;
    ereport(ERROR, errcode(ERRCODE_DATA_EXCEPTION),
            errmsg("a value of column \"%s\" cannot be represented as %s", column->name,
                   format_type_with_typemod(column->type, column->typmod)),
            errhint("%s", lacks_unit ? "Set its option remote_type to timestamp or timestamp_ns."
                                     : "Change the column's type, for example to text or bytea."));
  }
  if (!column->has_warned) {
    ereport(WARNING, errmsg("column \"%s\" is NULL where jsonb cannot hold the data", column->name),
            errhint("The column \"bytes\" has every event's exact data."));
  }
  column->has_warned = true;
  *is_null = true;
  return 0;
}
