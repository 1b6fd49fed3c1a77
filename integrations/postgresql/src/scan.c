// Runs a foreign scan: builds its remote statement, and streams the rows.
//
// A join restarts the scan for each key. Once those lookups have cost as much as reading the table,
// one query without the keys fills a store, which answers the remaining lookups.
//
// Invariant: the store changes no result. It has the same snapshot, PostgreSQL checks all
// conditions again, and values are converted only when a lookup returns them.

#include "kimberlite_fdw.h"

#include "access/stratnum.h"
#include "catalog/pg_type.h"
#include "commands/explain.h"
#include "common/hashfn.h"
#include "common/int.h"
#include "executor/executor.h"
#include "miscadmin.h"
#include "nodes/nodeFuncs.h"
#include "utils/builtins.h"
#include "utils/rel.h"
#if PG_VERSION_NUM >= 180000
#include "commands/explain_format.h"
#endif

// A remote query costs about as much as receiving this many rows.
#define ROWS_PER_QUERY 400
// Kimberlite evaluates a range faster than PostgreSQL checks more than this many stored bytes.
#define MAX_RANGE_BYTES (UINT64CONST(256) * 1024)

typedef enum Phase { LOOKING_UP, STORED, CANNOT_STORE } Phase;

typedef struct RemoteScan {
  Table *table;
  Caller caller;
  // The attribute numbers to fill, and the remote column of each.
  List *columns;
  List *sources;
  // The current row, by remote column.
  int width;
  Cell *cells;
  RowPlace place;
  const char *select;
  List *conditions;
  const char *order;
  // The terms of the limit; NIL if PostgreSQL may discard rows that Kimberlite returns.
  List *limit;
  Cursor *cursor;
  bool is_started;
  int64 queries;
  int64 received_rows;
  Phase phase;
  Store *store;
  // The conditions by which the store is searched, and an ExprState for the target of each.
  List *keys;
  List *key_targets;
  // Whether other conditions, such as ranges, also change from one lookup to the next.
  bool has_ranges;
  // Whether the store answers the current lookup.
  bool reads_store;
  // The last statement that was sent, for EXPLAIN ANALYZE.
  StringInfoData sent;
} RemoteScan;

// Returns the index of a remote column in a select list, to which it is added if it is missing.
static int source_of(List **names, const char *name) {
  for (int source = 0; source < list_length(*names); source++) {
    if (strcmp(list_nth(*names, source), name) == 0) return source;
  }
  *names = lappend(*names, pstrdup(name));
  return list_length(*names) - 1;
}

// Whether the table's `id` is an offset. An imported view's `id` is nullable, and may be personal
// data, which must not reach PostgreSQL's log.
static bool has_offsets(const Table *table) {
  for (int number = 1; number <= table->column_count; number++) {
    const Column *column = &table->columns[number];
    if (column->type != INT8OID || strcmp(column->remote_name, "id") != 0) continue;
    if (column->not_null || column->remote_type == REMOTE_UNTYPED) return true;
  }
  return false;
}

// Whether a column has JSON of an event, and fails the query if jsonb rejects it.
static bool may_reject_event(const Column *column) {
  return column->type == JSONBOID && column->null_rule != NULL_FOR_ALL &&
         (strcmp(column->remote_name, "data") == 0 || strcmp(column->remote_name, "metadata") == 0);
}

// Columns with the same remote name, such as `data` and `bytes`, are received once.
static void choose_sources(RemoteScan *scan) {
  const Table *table = scan->table;
  List *names = NIL;
  bool may_reject = false;
  ListCell *cell;
  foreach (cell, scan->columns) {
    const Column *column = &table->columns[lfirst_int(cell)];
    scan->sources = lappend_int(scan->sources, source_of(&names, column->remote_name));
    may_reject |= may_reject_event(column);
  }
  // An error names the event, even if the query does not select its offset.
  int offset = may_reject && has_offsets(table) ? source_of(&names, "id") : -1;
  bool has_streams = offset >= 0 && strcmp(table->remote_name, "_events") == 0;
  int stream = has_streams ? source_of(&names, "stream") : -1;
  scan->width = list_length(names);
  scan->cells = palloc(sizeof(Cell) * scan->width);
  scan->place = (RowPlace){.table = table->remote_name,
                           .stream = stream >= 0 ? &scan->cells[stream] : NULL,
                           .offset = offset >= 0 ? &scan->cells[offset] : NULL};

  StringInfoData sql;
  initStringInfo(&sql);
  appendStringInfoString(&sql, names == NIL ? "SELECT NULL" : "SELECT ");
  foreach (cell, names) {
    appendStringInfoString(&sql, foreach_current_index(cell) ? ", " : "");
    kfdw_append_name(&sql, lfirst(cell));
  }
  appendStringInfoString(&sql, " FROM ");
  kfdw_append_name(&sql, table->remote_name);
  scan->select = sql.data;
}

// The keys are the equalities with found values, or else one list. The rows of a list's values
// follow each other, so a list cannot be the key of a sorted scan.
static void choose_keys(RemoteScan *scan, PlanState *parent) {
  Condition *list = NULL;
  int found = 0;
  ListCell *cell;
  foreach (cell, scan->conditions) {
    Condition *condition = lfirst(cell);
    found += condition->is_found;
    if (!condition->is_found || condition->strategy != BTEqualStrategyNumber) continue;
    if (condition->is_array) {
      list = condition;
    } else {
      scan->keys = lappend(scan->keys, condition);
    }
  }
  if (scan->keys == NIL && list && !scan->order[0]) scan->keys = list_make1(list);
  scan->has_ranges = found > list_length(scan->keys);
  foreach (cell, scan->keys) {
    Expr *target = ((Condition *)lfirst(cell))->local_target;
    scan->key_targets = lappend(scan->key_targets, ExecInitExpr(target, parent));
  }
}

static void begin_scan(ForeignScanState *node, int flags) {
  ForeignScan *plan = (ForeignScan *)node->ss.ps.plan;
  RemoteScan *scan = palloc0(sizeof(RemoteScan));
  node->fdw_state = scan;
  scan->table = kfdw_table(RelationGetRelid(node->ss.ss_currentRelation));
  // A view uses its owner's user mapping.
#if PG_VERSION_NUM >= 160000
  Oid user = plan->checkAsUser;
#else
  Oid user = exec_rt_fetch(plan->scan.scanrelid, node->ss.ps.state)->checkAsUser;
#endif
  scan->caller = kfdw_caller(scan->table->server, user);
  scan->columns = list_nth(plan->fdw_private, PLAN_COLUMNS);
  scan->order = strVal(list_nth(plan->fdw_private, PLAN_ORDER));
  scan->limit = ExecInitExprList(plan->fdw_exprs, &node->ss.ps);
  choose_sources(scan);
  ListCell *cell;
  foreach (cell, plan->scan.plan.qual) {
    Condition *condition = kfdw_condition(scan->table, plan->scan.scanrelid, lfirst(cell));
    if (!condition || !condition->is_exact) scan->limit = NIL;
    if (!condition) continue;
    // A function's variables and the arguments of EXECUTE may come from rows. Even one that equals
    // a value of the client's would reveal that this value has matched.
    condition->is_unknown = kfdw_is_indirect(node->ss.ps.state);
    condition->is_unchecked = !condition->is_unknown && kfdw_is_computed(condition->value);
    condition->state = ExecInitExpr(condition->value, &node->ss.ps);
    scan->conditions = lappend(scan->conditions, condition);
  }
  choose_keys(scan, &node->ss.ps);
  scan->cursor = kfdw_cursor_new();
  initStringInfo(&scan->sent);
}

// Appends the sum of LIMIT and OFFSET. PostgreSQL itself handles NULL and invalid values.
static void append_limit(Statement *statement, List *terms, ExprContext *context) {
  int64 rows = 0;
  for (int i = 0; context && i < list_length(terms); i++) {
    bool is_null;
    Datum term = ExecEvalExpr(list_nth(terms, i), context, &is_null);
    if (is_null || pg_add_s64_overflow(rows, DatumGetInt64(term), &rows)) return;
  }
  appendStringInfoString(&statement->sql, " LIMIT ?");
  kfdw_bind_integer(statement, rows);
}

// Returns false if no row can match. Without a context, it evaluates nothing. The statement for the
// store selects the rows of all lookups.
static bool build_statement(const RemoteScan *scan, ExprContext *context, bool is_for_store,
                            Statement *statement) {
  statement->params = NIL;
  initStringInfo(&statement->sql);
  appendStringInfoString(&statement->sql, scan->select);
  bool can_limit = scan->limit != NIL && !is_for_store;
  ListCell *cell;
  foreach (cell, scan->conditions) {
    Condition *condition = lfirst(cell);
    if (is_for_store && condition->is_found) continue;
    Binding binding = kfdw_append_condition(statement, condition, context);
    if (binding == MATCHES_NOTHING) return false;
    can_limit &= binding == BOUND;
  }
  appendStringInfoString(&statement->sql, scan->order);
  if (can_limit) append_limit(statement, scan->limit, context);
  return true;
}

static void send_query(RemoteScan *scan, ExprContext *context, bool is_for_store) {
  Statement statement;
  if (!build_statement(scan, context, is_for_store, &statement)) return;
  resetStringInfo(&scan->sent);
  appendStringInfoString(&scan->sent, statement.sql.data);
  scan->queries++;
  // This table has no history. With kimberlite.as_of, the server's error says so.
  bool is_current = strcmp(scan->table->remote_name, "_erasures") == 0 && !scan->caller.as_of[0];
  kfdw_cursor_open(scan->cursor, &scan->caller, &statement, !is_current);
}

static bool receive_row(RemoteScan *scan) {
  if (!kfdw_cursor_next(scan->cursor)) return false;
  scan->received_rows++;
  for (int i = 0; i < scan->width; i++) scan->cells[i] = kfdw_cursor_cell(scan->cursor, i);
  return true;
}

static bool is_key_column(const RemoteScan *scan, const Column *column) {
  ListCell *cell;
  foreach (cell, scan->keys) {
    if (((Condition *)lfirst(cell))->column == column) return true;
  }
  return false;
}

static TupleTableSlot *convert_row(RemoteScan *scan, TupleTableSlot *slot, bool only_keys) {
  ExecClearTuple(slot);
  memset(slot->tts_isnull, true, scan->table->column_count);
  ListCell *number;
  ListCell *source;
  forboth(number, scan->columns, source, scan->sources) {
    int index = lfirst_int(number) - 1;
    Column *column = &scan->table->columns[index + 1];
    if (only_keys && !is_key_column(scan, column)) continue;
    slot->tts_values[index] = kfdw_cell_datum(&scan->cells[lfirst_int(source)], column,
                                              &scan->place, &slot->tts_isnull[index]);
  }
  return ExecStoreVirtualTuple(slot);
}

// Adds a key's value to a hash. Both sides have the target's type, whose equality is binary.
static uint32 hash_key(uint32 hash, const Condition *key, Datum value) {
  Oid type = exprType((Node *)key->local_target);
  if (type == TEXTOID) {
    // A string that a lookup could not send fails here too.
    const char *utf8 = kfdw_to_utf8(TextDatumGetCString(value));
    return hash_combine(hash, hash_bytes((const unsigned char *)utf8, (int)strlen(utf8)));
  }
  int64 number = type == DATEOID ? DatumGetInt32(value) : DatumGetInt64(value);
  return hash_combine(hash, hash_bytes((const unsigned char *)&number, sizeof(number)));
}

static void fill_store(void *argument) {
  ForeignScanState *node = argument;
  RemoteScan *scan = node->fdw_state;
  ExprContext *context = node->ss.ps.ps_ExprContext;
  send_query(scan, context, true);
  while (receive_row(scan)) {
    CHECK_FOR_INTERRUPTS();
    context->ecxt_scantuple = convert_row(scan, node->ss.ss_ScanTupleSlot, true);
    uint32 hash = 0;
    bool is_null = false;
    for (int i = 0; i < list_length(scan->keys) && !is_null; i++) {
      Datum value = ExecEvalExpr(list_nth(scan->key_targets, i), context, &is_null);
      if (!is_null) hash = hash_key(hash, list_nth(scan->keys, i), value);
    }
    if (!is_null) kfdw_store_add(scan->store, hash, scan->cells);
    ResetExprContext(context);
  }
}

// A scan can fail where lookups succeed: it may exceed the server's limits, or meet a value that
// does not fit in a row that the join never asks for.
static bool may_spare_lookups(int sqlstate) {
  return sqlstate == ERRCODE_FDW_ERROR || kfdw_is_data_error(sqlstate);
}

static void switch_to_store(ForeignScanState *node) {
  RemoteScan *scan = node->fdw_state;
  MemoryContext previous = MemoryContextSwitchTo(node->ss.ps.state->es_query_cxt);
  scan->store = kfdw_store_new(scan->width);
  MemoryContextSwitchTo(previous);
  ErrorData *error = kfdw_attempt(fill_store, node, may_spare_lookups);
  scan->phase = error ? CANNOT_STORE : STORED;
  if (error) {
    ereport(NOTICE,
            errmsg("the scan of \"%s\" failed, so lookups continue", scan->table->remote_name),
            errdetail_internal("%s", error->message));
    kfdw_cursor_close(scan->cursor);
    kfdw_store_close(scan->store);
  } else {
    kfdw_store_seal(scan->store);
  }
}

// Starts a lookup in the store. Returns false if Kimberlite would answer it faster.
static bool search_store(RemoteScan *scan, ExprContext *context) {
  uint32 *hashes = palloc0(sizeof(uint32));
  int count = 1;
  // Only a single key can have several values.
  for (int i = 0; i < list_length(scan->keys) && count > 0; i++) {
    const Condition *key = list_nth(scan->keys, i);
    uint32 earlier = hashes[0];
    Datum *values;
    count = kfdw_condition_values(key, context, &values);
    hashes = palloc(sizeof(uint32) * count);
    for (int at = 0; at < count; at++) hashes[at] = hash_key(earlier, key, values[at]);
  }
  return kfdw_store_find(scan->store, hashes, count) <= MAX_RANGE_BYTES || !scan->has_ranges;
}

static void start(ForeignScanState *node) {
  RemoteScan *scan = node->fdw_state;
  ExprContext *context = node->ss.ps.ps_ExprContext;
  int64 spent = scan->queries * ROWS_PER_QUERY + scan->received_rows;
  if (scan->phase == LOOKING_UP && (double)spent > scan->table->rows) switch_to_store(node);
  scan->reads_store = scan->phase == STORED && search_store(scan, context);
  if (!scan->reads_store) send_query(scan, context, false);
  scan->is_started = true;
}

// The executor calls this in a memory context that it resets for each row.
static TupleTableSlot *next_row(ForeignScanState *node) {
  RemoteScan *scan = node->fdw_state;
  TupleTableSlot *slot = node->ss.ss_ScanTupleSlot;
  if (!scan->is_started) start(node);
  bool has_row = scan->reads_store ? kfdw_store_next(scan->store, scan->cells) : receive_row(scan);
  return has_row ? convert_row(scan, slot, false) : ExecClearTuple(slot);
}

static void stop_scan(ForeignScanState *node) {
  RemoteScan *scan = node->fdw_state;
  kfdw_cursor_close(scan->cursor);
  scan->is_started = false;
}

static void end_scan(ForeignScanState *node) {
  RemoteScan *scan = node->fdw_state;
  stop_scan(node);
  if (scan->phase == STORED) kfdw_store_close(scan->store);
}

static void explain_scan(ForeignScanState *node, struct ExplainState *explain) {
  RemoteScan *scan = node->fdw_state;
  Statement statement = {.sql = scan->sent};
  if (scan->sent.len == 0) build_statement(scan, NULL, false, &statement);
  ExplainPropertyText("Remote SQL", statement.sql.data, explain);
  if (scan->queries > 0) ExplainPropertyInteger("Remote Queries", NULL, scan->queries, explain);
}

void kfdw_add_executor(FdwRoutine *routine) {
  routine->BeginForeignScan = begin_scan;
  routine->IterateForeignScan = next_row;
  routine->ReScanForeignScan = stop_scan;
  routine->EndForeignScan = end_scan;
  routine->ExplainForeignScan = explain_scan;
}
