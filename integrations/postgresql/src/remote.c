// Connections, snapshots and cursors: every call of the client library.
//
// Invariants: the library never calls PostgreSQL, so no error jumps across its frames. Each handle
// has an owner before anything that can raise an error runs.

#include "kimberlite_fdw.h"

#include <signal.h>

#include "access/xact.h"
#include "commands/defrem.h"
#include "mb/pg_wchar.h"
#include "miscadmin.h"
#include "storage/fd.h"
#include "storage/latch.h"
#include "utils/builtins.h"
#include "utils/inval.h"
#include "utils/memutils.h"
#include "utils/syscache.h"
#include "utils/wait_event.h"

// Runs a call that may start threads. They inherit the mask, and so never run PostgreSQL's signal
// handlers, which are not thread-safe.
#define WITHOUT_SIGNALS(call)                      \
  do {                                             \
    sigset_t all;                                  \
    sigset_t previous;                             \
    sigfillset(&all);                              \
    pthread_sigmask(SIG_SETMASK, &all, &previous); \
    call;                                          \
    pthread_sigmask(SIG_SETMASK, &previous, NULL); \
  } while (0)

// A client, which is reused while the server and the user mapping have the same options.
typedef struct Connection {
  struct Connection *next;
  KmbClient *client;
  char options[FLEXIBLE_ARRAY_MEMBER];
} Connection;

// The state that a transaction sees of one tenant, for one value of kimberlite.as_of.
typedef struct RemoteSnapshot {
  const char *key;
  uint8_t at_kind;
  uint64_t at;
} RemoteSnapshot;

struct Cursor {
  MemoryContextCallback cleanup;
  KmbCursor *handle;
  KmbQueryResult *batch;
  KmbCells cells;
  size_t next_row;
  KmbError error;
};

static Connection *connections;
static bool connections_are_stale;
static List *snapshots;
// The queue has at most one pending operation.
static KmbQueue *queue;

const char *kfdw_to_utf8(const char *text) {
  return pg_server_to_any(text, (int)strlen(text), PG_UTF8);
}

static int sqlstate_of(KmbError code) {
  switch (code) {
    case KMB_ERR_PERMISSION_DENIED: return ERRCODE_INSUFFICIENT_PRIVILEGE;
    case KMB_ERR_AUTH_FAILED: return ERRCODE_INVALID_AUTHORIZATION_SPECIFICATION;
    // Class 08 would make pools discard their connection to PostgreSQL.
    case KMB_ERR_CONNECTION_FAILED:
    case KMB_ERR_CLUSTER_UNAVAILABLE: return ERRCODE_FDW_UNABLE_TO_ESTABLISH_CONNECTION;
    default: return ERRCODE_FDW_ERROR;
  }
}

// Raises the library's error, if there is one, and frees its detail.
static void check(KmbError code, KmbDetail *detail) {
  if (code == KMB_OK) return;
  char message[2048];
  strlcpy(message, detail ? detail->message : kmb_error_message(code), sizeof(message));
  kmb_detail_free(detail);
  // A client can fail permanently, as after a restore of its database.
  connections_are_stale |= code != KMB_ERR_QUERY_SYNTAX && code != KMB_ERR_QUERY_EXECUTION;
  int length = pg_encoding_verifymbstr(PG_UTF8, message, (int)strlen(message));
  message[length] = '\0';
  ereport(ERROR, errcode(sqlstate_of(code)),
          errmsg("Kimberlite: %s: %s", kmb_error_name(code),
                 pg_any_to_server(message, length, PG_UTF8)));
}

// Runs a call whose last argument is `&detail`.
#define CHECKED(call)               \
  do {                              \
    KmbDetail *detail = NULL;       \
    KmbError code;                  \
    WITHOUT_SIGNALS(code = (call)); \
    check(code, detail);            \
  } while (0)

static KmbQueue *get_queue(void) {
  if (!queue) CHECKED(kmb_queue_new(true, &queue, &detail));
  return queue;
}

// Waits for the submitted operation, and returns its result. Interrupts are handled meanwhile.
static void *await_result(KmbError *error) {
  KmbCompletion completion = {0};
  PG_TRY();
  {
    int32_t descriptor;
    CHECKED(kmb_queue_fd(queue, &descriptor, &detail));
    for (size_t count = 0;;) {
      CHECKED(kmb_queue_poll(queue, &completion, 1, 0, &count, &detail));
      if (count > 0) break;
      WaitLatchOrSocket(MyLatch, WL_LATCH_SET | WL_SOCKET_READABLE | WL_EXIT_ON_PM_DEATH,
                        descriptor, -1, PG_WAIT_EXTENSION);
      ResetLatch(MyLatch);
      CHECK_FOR_INTERRUPTS();
    }
  }
  PG_CATCH();
  {
    // This cancels the operation, or frees its result if it has just completed.
    WITHOUT_SIGNALS(kmb_queue_close(queue, NULL));
    queue = NULL;
    PG_RE_THROW();
  }
  PG_END_TRY();
  if (error) *error = completion.error;
  check(completion.error, completion.detail);
  return completion.result;
}

static void set_option(KmbOptions *builder, const char *name, const char *text) {
  const char *value = kfdw_to_utf8(text);
  size_t length = strlen(value);
  if (strcmp(name, "addresses") == 0) {
    CHECKED(kmb_options_add_address(builder, value, length, &detail));
  } else if (strcmp(name, "token") == 0) {
    CHECKED(kmb_options_set_auth_token(builder, value, length, &detail));
  } else if (strcmp(name, "tenant") == 0) {
    uint64 tenant = kfdw_parse_number(name, value);
    CHECKED(kmb_options_set_tenant(builder, tenant, &detail));
  } else if (strstr(name, "_ms")) {
    uint64 number = kfdw_parse_number(name, value);
    CHECKED(kmb_options_set_u64(builder, name, strlen(name), number, &detail));
  } else {
    CHECKED(kmb_options_set_string(builder, name, strlen(name), value, length, &detail));
  }
}

static KmbClient *connect_with(List *options) {
  KmbQueue *completions = get_queue();
  KmbOptions *builder = NULL;
  CHECKED(kmb_options_new(&builder, &detail));
  PG_TRY();
  {
    ListCell *cell;
    foreach (cell, options) {
      DefElem *option = lfirst_node(DefElem, cell);
      set_option(builder, option->defname, defGetString(option));
    }
    set_option(builder, "client_name", "kimberlite_fdw");
    const char *pool = "pool_connections";
    CHECKED(kmb_options_set_u64(builder, pool, strlen(pool), 1, &detail));
    uint64_t operation;
    CHECKED(kmb_submit_connect(builder, completions, 0, &operation, &detail));
  }
  PG_FINALLY();
  {
    kmb_options_free(builder);
  }
  PG_END_TRY();
  return await_result(NULL);
}

static KmbClient *get_client(List *options) {
  const char *key = nodeToString(options);
  Connection *connection = connections;
  while (connection && strcmp(connection->options, key) != 0) connection = connection->next;
  if (!connection) {
    if (!AcquireExternalFD()) {
      ereport(ERROR, errcode(ERRCODE_FDW_UNABLE_TO_ESTABLISH_CONNECTION),
              errmsg("this session has too many connections to foreign servers"),
              errhint("Raise max_files_per_process."));
    }
    connection = MemoryContextAllocZero(TopMemoryContext, sizeof(Connection) + strlen(key) + 1);
    memcpy(connection->options, key, strlen(key) + 1);
    connection->next = connections;
    connections = connection;
  }
  if (!connection->client) connection->client = connect_with(options);
  return connection->client;
}

// Connections are closed only here, because a scan may use them until its transaction ends.
static void end_transaction(XactEvent event, void *unused) {
  if (event != XACT_EVENT_COMMIT && event != XACT_EVENT_ABORT && event != XACT_EVENT_PREPARE)
    return;
  snapshots = NIL;
  while (connections_are_stale && connections) {
    Connection *connection = connections;
    connections = connection->next;
    // Closing continues in the background.
    if (connection->client) WITHOUT_SIGNALS(kmb_client_close(connection->client, 0, NULL));
    ReleaseExternalFD();
    pfree(connection);
  }
  connections_are_stale = false;
}

static void options_changed(Datum unused, int cache, uint32 hash) { connections_are_stale = true; }

void kfdw_register_callbacks(void) {
  RegisterXactCallback(end_transaction, NULL);
  CacheRegisterSyscacheCallback(FOREIGNSERVEROID, options_changed, 0);
  CacheRegisterSyscacheCallback(USERMAPPINGOID, options_changed, 0);
}

static RemoteSnapshot parse_as_of(const char *as_of) {
  if (as_of[0] == '\0') return (RemoteSnapshot){.at_kind = KMB_AT_NOW};
  if (as_of[strspn(as_of, "0123456789")] == '\0') {
    return (RemoteSnapshot){NULL, KMB_AT_POSITION, kfdw_parse_number("kimberlite.as_of", as_of)};
  }
  TimestampTz time = DatumGetTimestampTz(DirectFunctionCall3(
      timestamptz_in, CStringGetDatum(as_of), ObjectIdGetDatum(InvalidOid), Int32GetDatum(-1)));
  if (time < -UNIX_TO_POSTGRES_US || time >= PG_INT64_MAX / NS_PER_US - UNIX_TO_POSTGRES_US) {
    ereport(ERROR, errcode(ERRCODE_INVALID_PARAMETER_VALUE),
            errmsg("kimberlite.as_of must be a position, or a time from 1970 to 2261"));
  }
  // The whole microsecond is included, as it is by the condition `timestamp <= time`.
  uint64 last_ns = (uint64)(time + UNIX_TO_POSTGRES_US + 1) * NS_PER_US - 1;
  return (RemoteSnapshot){NULL, KMB_AT_TIMESTAMP, last_ns};
}

static RemoteSnapshot *get_snapshot(List *options, const char *as_of) {
  const char *tenant = kfdw_option(options, "tenant");
  char *key = psprintf("%s#%s#%s", kfdw_option(options, "addresses"), tenant ? tenant : "1", as_of);
  ListCell *cell;
  foreach (cell, snapshots) {
    if (strcmp(((RemoteSnapshot *)lfirst(cell))->key, key) == 0) return lfirst(cell);
  }
  RemoteSnapshot parsed = parse_as_of(as_of);
  MemoryContext previous = MemoryContextSwitchTo(TopTransactionContext);
  RemoteSnapshot *snapshot = palloc(sizeof(RemoteSnapshot));
  *snapshot = (RemoteSnapshot){pstrdup(key), parsed.at_kind, parsed.at};
  snapshots = lappend(snapshots, snapshot);
  MemoryContextSwitchTo(previous);
  return snapshot;
}

void kfdw_append_name(StringInfo sql, const char *name) {
  appendStringInfoChar(sql, '"');
  for (; *name; name++) {
    if (*name == '"') appendStringInfoChar(sql, '"');
    appendStringInfoChar(sql, *name);
  }
  appendStringInfoChar(sql, '"');
}

static void bind_param(Statement *statement, KmbQueryParam value) {
  KmbQueryParam *param = palloc(sizeof(KmbQueryParam));
  *param = value;
  statement->params = lappend(statement->params, param);
}

void kfdw_bind_integer(Statement *statement, int64 value) {
  bind_param(statement, (KmbQueryParam){KMB_PARAM_INT64, {.i64 = value}});
}

void kfdw_bind_text(Statement *statement, const char *value) {
  bind_param(statement, (KmbQueryParam){KMB_PARAM_STRING, {.str = kfdw_to_utf8(value)}});
}

static void free_batch(Cursor *cursor) {
  kmb_query_result_free(cursor->batch);
  cursor->batch = NULL;
  cursor->cells.row_count = 0;
  cursor->next_row = 0;
}

void kfdw_cursor_close(Cursor *cursor) {
  free_batch(cursor);
  if (cursor->handle) WITHOUT_SIGNALS(kmb_cursor_close(cursor->handle, NULL));
  cursor->handle = NULL;
}

bool kfdw_cursor_was_rejected(const Cursor *cursor) {
  return cursor->error == KMB_ERR_PERMISSION_DENIED || cursor->error == KMB_ERR_QUERY_SYNTAX ||
         cursor->error == KMB_ERR_QUERY_EXECUTION || cursor->error == KMB_ERR_STREAM_NOT_FOUND;
}

static void release_cursor(void *cursor) { kfdw_cursor_close(cursor); }

Cursor *kfdw_cursor_new(void) {
  Cursor *cursor = palloc0(sizeof(Cursor));
  cursor->cleanup = (MemoryContextCallback){.func = release_cursor, .arg = cursor};
  MemoryContextRegisterResetCallback(CurrentMemoryContext, &cursor->cleanup);
  return cursor;
}

static void submit_query(KmbClient *client, const char *purpose, const Statement *statement,
                         const RemoteSnapshot *snapshot) {
  // Unlike current_user, the session's user does not change with SET ROLE or SECURITY DEFINER.
  const char *user = kfdw_to_utf8(GetUserNameFromId(GetSessionUserId(), false));
  const char *sql = kfdw_to_utf8(statement->sql.data);
  int count = list_length(statement->params);
  KmbQueryParam *params = palloc(sizeof(KmbQueryParam) * count);
  for (int i = 0; i < count; i++) params[i] = *(KmbQueryParam *)list_nth(statement->params, i);
  KmbQueue *completions = get_queue();

  KmbClient *acting = NULL;
  CHECKED(kmb_client_acting_for(client, user, strlen(user), purpose, strlen(purpose), &acting,
                                &detail));
  KmbDetail *failure = NULL;
  KmbError result;
  uint64_t operation;
  WITHOUT_SIGNALS({
    result =
        kmb_submit_query_cursor(acting, completions, sql, strlen(sql), count ? params : NULL, count,
                                snapshot->at_kind, snapshot->at, NULL, 0, &operation, &failure);
    // The query outlives this handle.
    kmb_client_close(acting, 0, NULL);
  });
  check(result, failure);
}

void kfdw_cursor_open(Cursor *cursor, const Caller *caller, const Statement *statement,
                      bool in_snapshot) {
  kfdw_cursor_close(cursor);
  cursor->error = KMB_OK;
  List *options = kfdw_client_options(caller->server, caller->user);
  RemoteSnapshot current = {.at_kind = KMB_AT_NOW};
  RemoteSnapshot *snapshot = in_snapshot ? get_snapshot(options, caller->as_of) : &current;
  submit_query(get_client(options), kfdw_to_utf8(caller->purpose), statement, snapshot);
  cursor->handle = await_result(&cursor->error);
  // The transaction's first query fixes the position of the others.
  if (snapshot->at_kind == KMB_AT_NOW) {
    CHECKED(kmb_cursor_schema(cursor->handle, &cursor->batch, &detail));
    CHECKED(kmb_query_result_position(cursor->batch, &snapshot->at, &detail));
    snapshot->at_kind = KMB_AT_POSITION;
  }
}

bool kfdw_cursor_next(Cursor *cursor) {
  while (cursor->next_row == cursor->cells.row_count) {
    free_batch(cursor);
    if (!cursor->handle) return false;
    KmbQueue *completions = get_queue();
    uint64_t operation;
    CHECKED(kmb_submit_cursor_next(cursor->handle, completions, 0, &operation, &detail));
    cursor->batch = await_result(&cursor->error);
    if (cursor->batch) {
      CHECKED(kmb_query_result_cells(cursor->batch, &cursor->cells, &detail));
    } else {
      kfdw_cursor_close(cursor);
    }
  }
  cursor->next_row++;
  return true;
}

Cell kfdw_cursor_cell(const Cursor *cursor, int column) {
  const KmbCells *cells = &cursor->cells;
  if ((size_t)column >= cells->column_count) elog(ERROR, "Kimberlite returned too few columns");
  size_t index = (cursor->next_row - 1) * cells->column_count + column;
  uint64 bits = cells->values[index];
  Cell cell = {.type = cells->types[index], .integer = (int64)bits};
  if (cell.type == KMB_PARAM_BOOL) cell.type = KMB_PARAM_INT64;
  if (cell.type == KMB_PARAM_FLOAT64) memcpy(&cell.real, &bits, sizeof(bits));
  if (cell.type == KMB_PARAM_STRING || cell.type == KMB_PARAM_BYTES) {
    cell.length = (int)(uint32)bits;
    cell.bytes = cell.length ? (const char *)cells->heap + (bits >> KMB_CELL_OFFSET_SHIFT) : "";
  }
  return cell;
}
