// Runs a foreign scan: builds its remote statement, and streams the rows.

#include "kimberlite_fdw.h"

#include "commands/explain.h"
#include "common/int.h"
#include "executor/executor.h"
#include "utils/rel.h"
#if PG_VERSION_NUM >= 180000
#include "commands/explain_format.h"
#endif

typedef struct RemoteScan {
  Table *table;
  Caller caller;
  // The attribute numbers to fill, and the remote column of each.
  List *columns;
  List *sources;
  const char *select;
  List *conditions;
  const char *order;
  // The terms of the limit; NIL if PostgreSQL may discard rows that Kimberlite returns.
  List *limit;
  Cursor *cursor;
  bool is_started;
  // The last statement that was sent, for EXPLAIN ANALYZE.
  StringInfoData sent;
} RemoteScan;

// Columns with the same remote name, such as `data` and `bytes`, are received once.
static void choose_sources(RemoteScan *scan) {
  StringInfoData sql;
  initStringInfo(&sql);
  appendStringInfoString(&sql, scan->columns == NIL ? "SELECT NULL" : "SELECT ");
  List *names = NIL;
  ListCell *cell;
  foreach (cell, scan->columns) {
    const char *name = scan->table->columns[lfirst_int(cell)].remote_name;
    int source = 0;
    while (source < list_length(names) && strcmp(list_nth(names, source), name) != 0) source++;
    scan->sources = lappend_int(scan->sources, source);
    if (source < list_length(names)) continue;
    appendStringInfoString(&sql, source ? ", " : "");
    kfdw_append_name(&sql, name);
    names = lappend(names, pstrdup(name));
  }
  appendStringInfoString(&sql, " FROM ");
  kfdw_append_name(&sql, scan->table->remote_name);
  scan->select = sql.data;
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
    condition->state = ExecInitExpr(condition->value, &node->ss.ps);
    scan->conditions = lappend(scan->conditions, condition);
  }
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

// Returns false if no row can match. Without a context, it evaluates nothing.
static bool build_statement(const RemoteScan *scan, ExprContext *context, Statement *statement) {
  statement->params = NIL;
  initStringInfo(&statement->sql);
  appendStringInfoString(&statement->sql, scan->select);
  bool can_limit = scan->limit != NIL;
  ListCell *cell;
  foreach (cell, scan->conditions) {
    Binding binding = kfdw_append_condition(statement, lfirst(cell), context);
    if (binding == MATCHES_NOTHING) return false;
    can_limit &= binding == BOUND;
  }
  appendStringInfoString(&statement->sql, scan->order);
  if (can_limit) append_limit(statement, scan->limit, context);
  return true;
}

static void start(RemoteScan *scan, ExprContext *context) {
  Statement statement;
  if (build_statement(scan, context, &statement)) {
    resetStringInfo(&scan->sent);
    appendStringInfoString(&scan->sent, statement.sql.data);
    // This table has no history. With kimberlite.as_of, the server's error says so.
    bool is_current = strcmp(scan->table->remote_name, "_erasures") == 0 && !scan->caller.as_of[0];
    kfdw_cursor_open(scan->cursor, &scan->caller, &statement, !is_current);
  }
  scan->is_started = true;
}

// The executor calls this in a memory context that it resets for each row.
static TupleTableSlot *next_row(ForeignScanState *node) {
  RemoteScan *scan = node->fdw_state;
  TupleTableSlot *slot = ExecClearTuple(node->ss.ss_ScanTupleSlot);
  if (!scan->is_started) start(scan, node->ss.ps.ps_ExprContext);
  if (!kfdw_cursor_next(scan->cursor)) return slot;
  memset(slot->tts_isnull, true, scan->table->column_count);
  ListCell *column;
  ListCell *source;
  forboth(column, scan->columns, source, scan->sources) {
    int number = lfirst_int(column);
    Cell cell = kfdw_cursor_cell(scan->cursor, lfirst_int(source));
    slot->tts_values[number - 1] =
        kfdw_cell_datum(&cell, &scan->table->columns[number], &slot->tts_isnull[number - 1]);
  }
  return ExecStoreVirtualTuple(slot);
}

static void stop_scan(ForeignScanState *node) {
  RemoteScan *scan = node->fdw_state;
  kfdw_cursor_close(scan->cursor);
  scan->is_started = false;
}

static void explain_scan(ForeignScanState *node, struct ExplainState *explain) {
  RemoteScan *scan = node->fdw_state;
  Statement statement = {.sql = scan->sent};
  if (scan->sent.len == 0) build_statement(scan, NULL, &statement);
  ExplainPropertyText("Remote SQL", statement.sql.data, explain);
}

void kfdw_add_executor(FdwRoutine *routine) {
  routine->BeginForeignScan = begin_scan;
  routine->IterateForeignScan = next_row;
  routine->ReScanForeignScan = stop_scan;
  routine->EndForeignScan = stop_scan;
  routine->ExplainForeignScan = explain_scan;
}
