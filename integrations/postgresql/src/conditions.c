// Translates PostgreSQL's conditions into Kimberlite's SQL.
//
// Invariant: a remote condition keeps every row that the local one keeps. PostgreSQL evaluates all
// conditions again, so additional rows are harmless.

#include "kimberlite_fdw.h"

#include "access/stratnum.h"
#include "catalog/pg_type.h"
#include "common/jsonapi.h"
#include "executor/executor.h"
#include "nodes/nodeFuncs.h"
#include "optimizer/clauses.h"
#include "optimizer/optimizer.h"
#include "parser/parse_coerce.h"
#include "utils/array.h"
#include "utils/builtins.h"
#include "utils/date.h"
#include "utils/datetime.h"
#include "utils/fmgroids.h"
#include "utils/json.h"
#include "utils/lsyscache.h"
#include "utils/typcache.h"

// Kimberlite scans for longer lists anyway, and accepts 32,766 parameters.
#define MAX_LIST_VALUES 10000
#define MAX_PARAMS 30000
// Kimberlite's nanoseconds cover about this many seconds before and after 1970.
#define MAX_SECONDS INT64CONST(9200000000)
// A longer number may not survive a conversion to a double.
#define EXACT_DIGITS 15

static const char *const OPERATORS[] = {[BTLessStrategyNumber] = "<",
                                        [BTLessEqualStrategyNumber] = "<=",
                                        [BTEqualStrategyNumber] = "=",
                                        [BTGreaterEqualStrategyNumber] = ">=",
                                        [BTGreaterStrategyNumber] = ">"};

static const Column *column_of(const Table *table, Index relid, Node *node) {
  Var *var = (Var *)node;
  bool is_own = IsA(node, Var) && (Index)var->varno == relid && var->varlevelsup == 0;
  return is_own && var->varattno > 0 ? &table->columns[var->varattno] : NULL;
}

// Follows `column -> 'a' ->> 'b'` to its column, and appends the steps to a JSON path.
static const Column *field_of(const Table *table, Index relid, Node *node, Oid function,
                              StringInfo path) {
  if (!IsA(node, OpExpr) || get_opcode(((OpExpr *)node)->opno) != function) return NULL;
  Node *parent = linitial(((OpExpr *)node)->args);
  Const *key = lsecond(((OpExpr *)node)->args);
  if (!IsA(key, Const) || key->constisnull) return NULL;
  const char *name = TextDatumGetCString(key->constvalue);
  for (const char *at = name; *at; at++) {
    if (strchr("\"'\\", *at) || (unsigned char)*at < ' ') return NULL;
  }
  const Column *column = column_of(table, relid, parent);
  if (!column) column = field_of(table, relid, parent, F_JSONB_OBJECT_FIELD, path);
  appendStringInfo(path, ".\"%s\"", name);
  return name[0] ? column : NULL;
}

static bool is_time(const Column *column) {
  return column->remote_type == REMOTE_NANOSECONDS || column->remote_type == REMOTE_SECONDS;
}

static bool is_comparable(const Column *column) {
  RemoteType remote = column->remote_type;
  switch (column->type) {
    case INT8OID: return remote == REMOTE_INTEGER || remote == REMOTE_NANOSECONDS;
    case TIMESTAMPTZOID: return is_time(column);
    case DATEOID: return remote == REMOTE_DATE;
    case TEXTOID:
      return remote == REMOTE_ATTRIBUTE || remote == REMOTE_TEXT || remote == REMOTE_UNTYPED;
    default: return false;
  }
}

// Returns a condition without operator and value, if Kimberlite can compare the expression.
Condition *kfdw_target(const Table *table, Index relid, Expr *expression) {
  while (IsA(expression, RelabelType)) expression = ((RelabelType *)expression)->arg;
  StringInfoData path;
  initStringInfo(&path);
  const Column *column = column_of(table, relid, (Node *)expression);
  if (column && !is_comparable(column)) return NULL;
  if (!column) {
    column = field_of(table, relid, (Node *)expression, F_JSONB_OBJECT_FIELD_TEXT, &path);
  }
  if (!column) return NULL;
  StringInfoData target;
  initStringInfo(&target);
  kfdw_append_name(&target, column->remote_name);
  if (path.len) appendStringInfo(&target, " ->> '$%s'", path.data);
  Condition *condition = palloc0(sizeof(Condition));
  condition->target = target.data;
  condition->local_target = expression;
  condition->column = column;
  // Other strings also equal numbers and times that are spelled differently.
  condition->is_exact =
      column->type == TEXTOID ? column->remote_type == REMOTE_ATTRIBUTE : path.len == 0;
  return condition;
}

static Oid compared_type(const Condition *condition) {
  return condition->column->type == JSONBOID ? TEXTOID : condition->column->type;
}

// Completes a condition, if its operator is built in and its value is the same for all rows.
static bool set_comparison(Condition *condition, Index relid, Oid opno, Oid collation,
                           Node *value) {
  Oid type = compared_type(condition);
  Oid family = lookup_type_cache(type, TYPECACHE_BTREE_OPFAMILY)->btree_opf;
  condition->strategy = get_op_opfamily_strategy(opno, family);
  bool is_equality = condition->strategy == BTEqualStrategyNumber;
  if (condition->strategy == 0) return false;
  if (type == TEXTOID &&
      !(is_equality && OidIsValid(collation) && get_collation_isdeterministic(collation))) {
    return false;
  }
  bool takes_lists = type == TEXTOID || condition->column->remote_type == REMOTE_INTEGER;
  if (condition->is_array && !(is_equality && takes_lists)) return false;
  Bitmapset *own_columns = NULL;
  pull_varattnos(value, relid, &own_columns);
  if (own_columns || contain_volatile_functions(value) || contain_subplans(value)) return false;
  condition->is_found = kfdw_reads_rows((Expr *)value);
  // Implicit casts lose nothing: they widen integers, and convert dates as the operators do.
  condition->value = (Expr *)coerce_to_target_type(
      NULL, value, exprType(value), condition->is_array ? get_array_type(type) : type, -1,
      COERCION_IMPLICIT, COERCE_IMPLICIT_CAST, -1);
  return condition->value != NULL;
}

Condition *kfdw_condition(const Table *table, Index relid, Expr *clause) {
  if (IsA(clause, ScalarArrayOpExpr) && ((ScalarArrayOpExpr *)clause)->useOr) {
    ScalarArrayOpExpr *any = (ScalarArrayOpExpr *)clause;
    Condition *condition = kfdw_target(table, relid, linitial(any->args));
    if (!condition) return NULL;
    condition->is_array = true;
    Node *array = lsecond(any->args);
    return set_comparison(condition, relid, any->opno, any->inputcollid, array) ? condition : NULL;
  }
  OpExpr *comparison = (OpExpr *)clause;
  if (!IsA(clause, OpExpr) || list_length(comparison->args) != 2) return NULL;
  for (int side = 0; side < 2; side++) {
    Condition *condition = kfdw_target(table, relid, list_nth(comparison->args, side));
    if (!condition) continue;
    Oid opno = side == 0 ? comparison->opno : get_commutator(comparison->opno);
    Node *value = list_nth(comparison->args, 1 - side);
    if (set_comparison(condition, relid, opno, comparison->inputcollid, value)) return condition;
  }
  return NULL;
}

// Binds a time as a string, because Kimberlite rejects numbers that look like another unit. For a
// column of seconds, it is rounded up, which selects the same rows with `>=` and `<`.
static void bind_time(Statement *statement, const Column *column, int64 ns) {
  bool has_seconds = column->remote_type == REMOTE_SECONDS;
  pg_time_t seconds = floor_divide(ns + (has_seconds ? NS_PER_SECOND - 1 : 0), NS_PER_SECOND);
  int fraction = has_seconds ? 0 : (int)(ns - seconds * NS_PER_SECOND);
  char clock[32];
  pg_strftime(clock, sizeof(clock), "%Y-%m-%dT%H:%M:%S", pg_gmtime(&seconds));
  kfdw_bind_text(statement, psprintf("%s.%09dZ", clock, fraction));
}

// A timestamptz stands for the 1,000 nanoseconds that round down to it. Only `>=` and `<` are sent,
// because with other operators a time can stand for a whole second.
static Binding bind_times(Statement *statement, const Condition *condition, int64 value) {
  bool is_ns = condition->column->type == INT8OID;
  int64 seconds =
      is_ns ? value / NS_PER_SECOND : value / USECS_PER_SEC + UNIX_TO_POSTGRES_US / USECS_PER_SEC;
  if (seconds < -MAX_SECONDS || seconds > MAX_SECONDS) return NOT_SENT;
  int64 start = is_ns ? value : (value + UNIX_TO_POSTGRES_US) * NS_PER_US;
  int strategy = condition->strategy;
  if (strategy != BTGreaterStrategyNumber && strategy != BTLessEqualStrategyNumber) {
    bind_time(statement, condition->column, start);
  }
  if (strategy != BTLessStrategyNumber && strategy != BTGreaterEqualStrategyNumber) {
    bind_time(statement, condition->column, start + (is_ns ? 1 : NS_PER_US));
  }
  return BOUND;
}

static Binding bind_date(Statement *statement, DateADT date) {
  int year = 0;
  int month = 0;
  int day = 0;
  if (!DATE_NOT_FINITE(date)) j2date(date + POSTGRES_EPOCH_JDATE, &year, &month, &day);
  if (year < 1 || year > 9999) return NOT_SENT;
  kfdw_bind_text(statement, psprintf("%04d-%02d-%02d", year, month, day));
  return BOUND;
}

// Binds a JSON array of every remote value that PostgreSQL may show as one of the strings.
static Binding bind_spellings(Statement *statement, const Column *column, const Datum *values,
                              int count) {
  StringInfoData list;
  initStringInfo(&list);
  for (int i = 0; i < count; i++) {
    const char *string = TextDatumGetCString(values[i]);
    // The two systems format objects, arrays and infinity differently.
    if (string[0] == '{' || string[0] == '[' || strstr(string, "Infinity")) return NOT_SENT;
    appendStringInfoChar(&list, i == 0 ? '[' : ',');
    escape_json(&list, string);
    // Kimberlite has rounded a long number that the event spells with an exponent. In a column that
    // also has bytes, the real 7.0 equals only a real, although PostgreSQL shows it as 7.
    bool may_be_real = strlen(string) > EXACT_DIGITS || column->remote_type == REMOTE_UNTYPED;
    if (strcmp(string, "true") == 0 || strcmp(string, "false") == 0) {
      appendStringInfo(&list, ",%s", string);
    } else if (may_be_real && IsValidJsonNumber(string, (int)strlen(string))) {
      appendStringInfo(&list, ",%s%s", string, strpbrk(string, ".eE") ? "" : ".0");
    }
  }
  appendStringInfoChar(&list, ']');
  kfdw_bind_text(statement, list.data);
  return BOUND;
}

static Binding bind_values(Statement *statement, const Condition *condition, const Datum *values,
                           int count) {
  const Column *column = condition->column;
  if (count == 0) return MATCHES_NOTHING;
  if (count > MAX_LIST_VALUES || list_length(statement->params) + count > MAX_PARAMS)
    return NOT_SENT;
  if (!condition->is_exact) return bind_spellings(statement, column, values, count);
  if (is_time(column)) return bind_times(statement, condition, DatumGetInt64(values[0]));
  if (column->type == DATEOID) return bind_date(statement, DatumGetDateADT(values[0]));
  for (int i = 0; i < count; i++) {
    if (column->type == TEXTOID) {
      kfdw_bind_text(statement, TextDatumGetCString(values[i]));
    } else {
      kfdw_bind_integer(statement, DatumGetInt64(values[i]));
    }
  }
  return BOUND;
}

int kfdw_condition_values(const Condition *condition, ExprContext *context, Datum **values) {
  bool is_null;
  *values = palloc(sizeof(Datum));
  **values = ExecEvalExpr(condition->state, context, &is_null);
  if (is_null || !condition->is_array) return !is_null;
  ArrayType *array = DatumGetArrayTypeP(**values);
  *values = palloc(sizeof(Datum) * ArrayGetNItems(ARR_NDIM(array), ARR_DIMS(array)));
  ArrayIterator iterator = array_create_iterator(array, 0, NULL);
  int count = 0;
  for (Datum value; array_iterate(iterator, &value, &is_null);) {
    if (!is_null) (*values)[count++] = value;
  }
  return count;
}

// A computed constant counts as supplied if the client has sent its values, as in IN ('a', 'b').
static bool may_be_found(Condition *condition, const Datum *values, int count) {
  // Such values are the same for every lookup of a join, so they are checked once.
  if (condition->is_unchecked && !condition->is_found) {
    condition->is_unknown = !kfdw_are_in_request(values, count, compared_type(condition));
    condition->is_unchecked = false;
  }
  return condition->is_found || condition->is_unknown;
}

Binding kfdw_append_condition(Statement *statement, Condition *condition, ExprContext *context) {
  StringInfo sql = &statement->sql;
  const char *keyword = statement->params == NIL ? "WHERE" : "AND";
  int count = 1;
  bool is_found = condition->is_found;
  if (context) {
    Datum *values;
    count = kfdw_condition_values(condition, context, &values);
    Binding binding = bind_values(statement, condition, values, count);
    if (binding != BOUND) return binding;
    is_found = may_be_found(condition, values, count);
  } else {
    kfdw_bind_integer(statement, 0);
  }
  // The mark makes the audit trail's record of the value erasable.
  const char *param = is_found ? "?/*found*/" : "?";
  appendStringInfo(sql, " %s %s ", keyword, condition->target);
  if (!condition->is_exact) {
    // Unlike `=`, this form does not fail when a date meets an ambiguous time in another event.
    appendStringInfo(sql, "IN (SELECT value FROM json_each(%s))", param);
  } else if (condition->is_array) {
    appendStringInfo(sql, "IN (%s", param);
    for (int i = 1; i < count; i++) appendStringInfo(sql, ", %s", param);
    appendStringInfoString(sql, context ? ")" : ", ...)");
  } else if (is_time(condition->column) && condition->strategy == BTEqualStrategyNumber) {
    appendStringInfo(sql, ">= %s AND %s < %s", param, condition->target, param);
  } else if (is_time(condition->column)) {
    appendStringInfo(sql, "%s %s", condition->strategy < BTEqualStrategyNumber ? "<" : ">=", param);
  } else {
    appendStringInfo(sql, "%s %s", OPERATORS[condition->strategy], param);
  }
  return BOUND;
}
