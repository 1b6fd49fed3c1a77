// The declarations that the wrapper's files share.
#ifndef KIMBERLITE_FDW_H
#define KIMBERLITE_FDW_H

// PostgreSQL requires this header to come first.
#include "postgres.h"

#include "foreign/fdwapi.h"
#include "foreign/foreign.h"
#include "kimberlite-ffi.h"
#include "lib/stringinfo.h"
#include "utils/timestamp.h"

#if PG_VERSION_NUM < 150000
#error "kimberlite_fdw requires PostgreSQL 15 or newer"
#endif

// PostgreSQL counts microseconds from 2000, and Kimberlite counts from 1970.
#define UNIX_TO_POSTGRES_US ((POSTGRES_EPOCH_JDATE - UNIX_EPOCH_JDATE) * USECS_PER_DAY)
#define NS_PER_US INT64CONST(1000)
#define NS_PER_SECOND INT64CONST(1000000000)

// Divides by a positive number, and rounds down.
static inline int64 floor_divide(int64 value, int64 divisor) {
  return value / divisor - (value % divisor < 0);
}

// module.c

// Runs an action, and returns its error if `is_expected` accepts the SQLSTATE; otherwise NULL.
// There is no subtransaction, so the action must hold no locks or pins at such an error.
extern ErrorData *kfdw_attempt(void (*action)(void *), void *argument, bool (*is_expected)(int));
extern bool kfdw_is_data_error(int sqlstate);

// options.c

// A column's type in Kimberlite, which determines its unit and the conditions that can be sent.
typedef enum RemoteType {
  REMOTE_UNTYPED,
  // A string that Kimberlite compares byte by byte, such as an event's subject.
  REMOTE_ATTRIBUTE,
  REMOTE_TEXT,
  REMOTE_INTEGER,
  REMOTE_SECONDS,
  REMOTE_NANOSECONDS,
  REMOTE_DATE,
  REMOTE_BLOB,
  REMOTE_OTHER,
} RemoteType;

// Which values that a column's type cannot hold become NULL. The others fail the query.
typedef enum NullRule { NULL_FOR_NONE, NULL_FOR_NON_JSON, NULL_FOR_ALL } NullRule;

typedef struct Column {
  const char *name;
  Oid type;
  int32 typmod;
  bool not_null;
  const char *remote_name;
  RemoteType remote_type;
  NullRule null_rule;
  // Whether the scan has warned of such a NULL.
  bool has_warned;
} Column;

typedef struct Table {
  Oid server;
  const char *remote_name;
  // The assumed size.
  double rows;
  // The columns by attribute number, from 1. Dropped columns have no type.
  int column_count;
  Column *columns;
} Table;

extern void kfdw_define_settings(void);
extern void kfdw_validate_options(List *options, Oid catalog);
extern const char *kfdw_option(List *options, const char *name);
extern uint64 kfdw_parse_number(const char *name, const char *value);
extern List *kfdw_client_options(Oid server, Oid user);
extern Table *kfdw_table(Oid relation);

// The server and the user mapping of a statement, and its settings when it started.
typedef struct Caller {
  Oid server;
  Oid user;
  const char *purpose;
  const char *as_of;
} Caller;

extern Caller kfdw_caller(Oid server, Oid user);

// remote.c

// SQL in the database's encoding, and a KmbQueryParam for each placeholder.
typedef struct Statement {
  StringInfoData sql;
  List *params;
} Statement;

// A remote query, whose handles are released with the memory context in which it was created.
typedef struct Cursor Cursor;

// One value of the current row. The bytes are valid until the cursor moves.
typedef struct Cell {
  KmbParamType type;
  int64 integer;
  double real;
  const char *bytes;
  int length;
} Cell;

extern void kfdw_register_callbacks(void);
extern void kfdw_append_name(StringInfo sql, const char *name);
extern void kfdw_bind_integer(Statement *statement, int64 value);
extern void kfdw_bind_text(Statement *statement, const char *value);
extern const char *kfdw_to_utf8(const char *text);
extern Cursor *kfdw_cursor_new(void);
// Without `in_snapshot`, the query sees the current state instead of the transaction's snapshot.
extern void kfdw_cursor_open(Cursor *cursor, const Caller *caller, const Statement *statement,
                             bool in_snapshot);
extern bool kfdw_cursor_next(Cursor *cursor);
extern Cell kfdw_cursor_cell(const Cursor *cursor, int column);
extern void kfdw_cursor_close(Cursor *cursor);
// Whether Kimberlite rejected the last query itself, as opposed to being unavailable.
extern bool kfdw_cursor_was_rejected(const Cursor *cursor);

// values.c

// Returns a cell as a string in the database's encoding; NULL if it is null or not valid text.
// Raises an error if the encoding lacks one of its characters.
extern char *kfdw_cell_string(const Cell *cell);

// Where a row comes from, for errors. A cell is NULL unless the scan receives it.
typedef struct RowPlace {
  const char *table;
  const Cell *stream;
  const Cell *offset;
} RowPlace;

extern Datum kfdw_cell_datum(const Cell *cell, Column *column, const RowPlace *place,
                             bool *is_null);

// origin.c

extern bool kfdw_reads_rows(Expr *expression);
// Whether the planner has computed one of its constants.
extern bool kfdw_is_computed(Expr *expression);
// Whether a function, a trigger, a DO block or EXECUTE runs the current statement.
extern bool kfdw_is_indirect(const EState *state);
// Whether the current statement, which must not be indirect, has all these values in its literals
// or parameters.
extern bool kfdw_are_in_request(const Datum *values, int count, Oid type);

// conditions.c

// A comparison that Kimberlite can evaluate. It returns at least the rows that PostgreSQL keeps.
typedef struct Condition {
  // The remote expression: a column, or a JSON field of it.
  const char *target;
  Expr *local_target;
  const Column *column;
  // Whether Kimberlite returns no other rows.
  bool is_exact;
  // A B-tree strategy, such as BTLessStrategyNumber, with the target on the left.
  int strategy;
  bool is_array;
  // Whether the value comes from rows, as a join key does, rather than from the user.
  bool is_found;
  // Whether it may come from rows although it is a constant, and whether that has yet to be
  // checked.
  bool is_unknown;
  bool is_unchecked;
  Expr *value;
  ExprState *state;
} Condition;

extern Condition *kfdw_target(const Table *table, Index relid, Expr *expression);
extern Condition *kfdw_condition(const Table *table, Index relid, Expr *clause);

typedef enum Binding { BOUND, NOT_SENT, MATCHES_NOTHING } Binding;

// Appends a condition and its parameters. Without a context, appends only SQL, for EXPLAIN.
extern Binding kfdw_append_condition(Statement *statement, Condition *condition,
                                     ExprContext *context);

// Returns the number of the condition's current values other than NULL, which equals nothing.
extern int kfdw_condition_values(const Condition *condition, ExprContext *context, Datum **values);

// store.c

// Rows in a temporary file, which are found by a hash of their key. It uses about work_mem.
typedef struct Store Store;

extern Store *kfdw_store_new(int width);
extern void kfdw_store_add(Store *store, uint32 hash, const Cell *cells);
// Ends the additions, and permits searches.
extern void kfdw_store_seal(Store *store);
// Starts a search for any of the hashes, and returns the most bytes that it will read.
extern uint64 kfdw_store_find(Store *store, const uint32 *hashes, int count);
// Rows with the same hash keep their order. The cells are valid until the next call.
extern bool kfdw_store_next(Store *store, Cell *cells);
extern void kfdw_store_close(Store *store);

// plan.c, scan.c and import.c

// The items of a ForeignScan's fdw_private. Its fdw_exprs are the terms of the remote LIMIT.
enum { PLAN_COLUMNS, PLAN_ORDER };

extern void kfdw_install_join_hook(void);
extern void kfdw_add_planner(FdwRoutine *routine);
extern void kfdw_add_executor(FdwRoutine *routine);
extern List *kfdw_import(ImportForeignSchemaStmt *import, Oid server);

#endif
