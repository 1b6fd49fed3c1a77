// IMPORT FOREIGN SCHEMA: creates a foreign table from the server's description of each table.

#include "kimberlite_fdw.h"

#include "catalog/heap.h"
#include "common/hashfn.h"
#include "generated_tables.h"
#include "mb/pg_wchar.h"
#include "utils/builtins.h"

// These are in the remote schema `public`. Other system tables need an admin or auditor.
#define PUBLIC_TABLES " _events _removals _streams _views "
// The text columns of streams and system tables that contain JSON.
#define JSON_COLUMNS " metadata subjects unnotified _audit.streams "

// For each of DESCRIBE's types, the local type and the option remote_type.
static const struct {
  const char *described;
  const char *local;
  const char *remote;
} TYPES[] = {
    {"", "text", "untyped"},
    {"text", "text", "text"},
    {"integer", "bigint", "integer"},
    {"timestamp", "timestamptz", "timestamp"},
    {"timestamp_ns", "timestamptz", "timestamp_ns"},
    {"calendar_date", "date", "calendar_date"},
    {"date", "date", "other"},
    {"blob", "bytea", "blob"},
    {"number", "numeric", "other"},
    {"real", "float8", "other"},
    {"boolean", "bool", "other"},
    {"json", "jsonb", "other"},
};

typedef struct Import {
  ImportForeignSchemaStmt *request;
  Caller caller;
  Cursor *cursor;
  // The names of all remote tables and their local names, and the commands for the selected ones.
  List *remote_names;
  List *names;
  List *commands;
} Import;

// A table that is being described. `columns` has a list of the name and the type for each column.
typedef struct Definition {
  Import *import;
  const char *name;
  const char *select_list;
  bool is_view;
  List *columns;
  // The names of the remote columns, and of the local ones so far.
  List *taken;
  StringInfoData sql;
} Definition;

static bool is_listed(const char *list, const char *name) {
  return strstr(list, psprintf(" %s ", name)) != NULL;
}

static bool contains(List *names, const char *name) {
  return list_member(names, makeString(pstrdup(name)));
}

// Returns a name that PostgreSQL accepts unchanged. A long one is shortened and gets a hash, and a
// reserved one gets an underscore. If the result is taken, it also gets a number.
static char *local_name(const char *name, bool is_reserved, List *taken) {
  int length = (int)strlen(name);
  if (length < NAMEDATALEN && !is_reserved) return pstrdup(name);
  uint32 hash = hash_bytes((const unsigned char *)name, length);
  // In SQL_ASCII, names keep their UTF-8.
  int encoding = GetDatabaseEncoding() == PG_SQL_ASCII ? PG_UTF8 : GetDatabaseEncoding();
  for (int attempt = 1;; attempt++) {
    const char *suffix = psprintf("_%s%s", is_reserved ? "" : psprintf("%08x", hash),
                                  attempt > 1 ? psprintf("%d", attempt) : "");
    int kept = pg_encoding_mbcliplen(encoding, name, length, NAMEDATALEN - 1 - (int)strlen(suffix));
    char *local = psprintf("%.*s%s", kept, name, suffix);
    if (contains(taken, local)) continue;
    ereport(NOTICE, errmsg("\"%s\" is %s, and is named \"%s\"", name,
                           is_reserved ? "reserved" : "too long", local));
    return local;
  }
}

typedef struct Conversion {
  Cell cell;
  char *text;
} Conversion;

static void convert(void *argument) {
  Conversion *conversion = argument;
  conversion->text = kfdw_cell_string(&conversion->cell);
}

// Returns a list of two strings for each row. NULL becomes an empty string. A row that the
// database's encoding cannot hold is an error, or is omitted.
static List *query_pairs(Import *import, char *sql, bool may_omit) {
  Statement statement = {.sql = {.data = sql}};
  kfdw_cursor_open(import->cursor, &import->caller, &statement, false);
  List *rows = NIL;
  while (kfdw_cursor_next(import->cursor)) {
    List *row = NIL;
    for (int column = 0; column < 2; column++) {
      Conversion conversion = {kfdw_cursor_cell(import->cursor, column), NULL};
      ErrorData *error = kfdw_attempt(convert, &conversion, kfdw_is_data_error);
      if (error && !may_omit) ReThrowError(error);
      if (!error) row = lappend(row, conversion.text ? conversion.text : "");
    }
    if (list_length(row) == 2) rows = lappend(rows, row);
  }
  return rows;
}

static bool has_column(const Definition *table, const char *name) {
  ListCell *cell;
  foreach (cell, table->columns) {
    if (strcmp(linitial((List *)lfirst(cell)), name) == 0) return true;
  }
  return false;
}

static void add_column(Definition *table, const char *name, const char *type, const char *source,
                       const char *remote_type) {
  bool has_events =
      !table->is_view && has_column(table, "data") && has_column(table, "timestamp_ns");
  char *local = local_name(name, !name[0] || SystemAttributeByName(name), table->taken);
  table->taken = lappend(table->taken, makeString(local));
  appendStringInfo(&table->sql, "%s%s %s OPTIONS (column_name %s, remote_type '%s')%s",
                   table->sql.len ? ", " : "", quote_identifier(local), type,
                   quote_literal_cstr(source), remote_type,
                   has_events && is_listed(" id position timestamp ", name) ? " NOT NULL" : "");
}

// Returns the local type of DECIMAL or DECIMAL(p,s); NULL for other types.
static const char *decimal_type(const char *described) {
  if (pg_strncasecmp(described, "decimal", 7) != 0) return NULL;
  const char *size = described + 7;
  return psprintf("numeric%s", size[strspn(size, "(0123456789, )")] == '\0' ? size : "");
}

static void add_columns(Definition *table, const char *name, const char *described) {
  const char *type = decimal_type(described) ? decimal_type(described) : "text";
  const char *remote_type = "other";
  for (size_t i = 0; i < lengthof(TYPES); i++) {
    if (strcmp(described, TYPES[i].described) != 0) continue;
    type = TYPES[i].local;
    remote_type = TYPES[i].remote;
  }
  const char *name_ns = psprintf("%s_ns", name);
  bool is_ns = strcmp(described, "timestamp_ns") == 0;
  if (is_ns && strlen(name) > 3 && strcmp(name + strlen(name) - 3, "_ns") == 0) {
    add_column(table, name, "bigint", name, remote_type);
  } else if (is_ns && !has_column(table, name_ns)) {
    // timestamptz has only microseconds, so a second column keeps the exact value.
    add_column(table, name, type, name, remote_type);
    add_column(table, name_ns, "bigint", name, remote_type);
  } else if (strcmp(name, "data") == 0 && strcmp(described, "blob") == 0 &&
             !has_column(table, "bytes")) {
    add_column(table, name, "jsonb", name, remote_type);
    add_column(table, "bytes", type, name, remote_type);
  } else if (table->is_view) {
    add_column(table, name, type, name, remote_type);
  } else if (strcmp(described, "timestamp") == 0 && has_column(table, name_ns)) {
    add_column(table, name, type, name_ns, "timestamp_ns");
  } else if (is_listed(JSON_COLUMNS, name) ||
             is_listed(JSON_COLUMNS, psprintf("%s.%s", table->name, name))) {
    add_column(table, name, "jsonb", name, "other");
  } else if (strcmp(name, "text") != 0) {
    // The hidden column `text` only repeats `data`.
    add_column(table, name, type, name, strcmp(described, "text") == 0 ? "attribute" : remote_type);
  }
}

static void describe(void *argument) {
  Definition *table = argument;
  StringInfoData sql;
  initStringInfo(&sql);
  appendStringInfo(&sql, "DESCRIBE SELECT %s FROM ", table->select_list);
  kfdw_append_name(&sql, table->name);
  table->columns = query_pairs(table->import, sql.data, false);
}

static bool is_remote_error(int sqlstate) {
  return sqlstate == ERRCODE_INSUFFICIENT_PRIVILEGE || sqlstate == ERRCODE_FDW_ERROR;
}

// Returns false for a table that the token cannot read, or that has just been deleted. That is an
// error if the statement has asked for the table, by LIMIT TO or by importing the audit tables.
static bool try_describe(Definition *table) {
  const ImportForeignSchemaStmt *request = table->import->request;
  ErrorData *error = kfdw_attempt(describe, table, is_remote_error);
  if (!error) return true;
  if (!kfdw_cursor_was_rejected(table->import->cursor) ||
      request->list_type == FDW_IMPORT_SCHEMA_LIMIT_TO ||
      strcmp(request->remote_schema, "audit") == 0) {
    ReThrowError(error);
  }
  ereport(NOTICE, errmsg("skipping \"%s\", which cannot be read", table->name),
          errdetail_internal("%s", error->message));
  return false;
}

static void add_table(Import *import, const char *name, const char *select_list, bool is_view) {
  ImportForeignSchemaStmt *request = import->request;
  bool is_long = strlen(name) >= NAMEDATALEN;
  char *local = local_name(name, false,
                           is_long ? list_concat_copy(import->remote_names, import->names) : NIL);
  import->names = lappend(import->names, makeString(local));
  Definition table = {import, name, select_list, is_view, NIL, NIL, {0}};
  if (!IsImportableForeignTable(local, request) || !try_describe(&table)) return;
  initStringInfo(&table.sql);
  ListCell *cell;
  foreach (cell, table.columns) {
    table.taken = lappend(table.taken, makeString(linitial((List *)lfirst(cell))));
  }
  foreach (cell, table.columns) {
    add_columns(&table, linitial((List *)lfirst(cell)), lsecond((List *)lfirst(cell)));
  }
  // _access cannot be scanned, so a join must always look it up.
  const char *rows = strcmp(name, "_access") == 0 ? ", rows '1000000000000'" : "";
  char *command = psprintf("CREATE FOREIGN TABLE %s (%s) SERVER %s OPTIONS (table_name %s%s)",
                           quote_identifier(local), table.sql.data,
                           quote_identifier(request->server_name), quote_literal_cstr(name), rows);
  import->commands = lappend(import->commands, command);
}

// PostgreSQL would ignore a misspelled name, and EXCEPT would then expose the table.
static void check_listed_names(const Import *import) {
  ListCell *cell;
  foreach (cell, import->request->table_list) {
    char *name = lfirst_node(RangeVar, cell)->relname;
    if (contains(import->names, name)) continue;
    ereport(
        ERROR, errcode(ERRCODE_FDW_TABLE_NOT_FOUND),
        errmsg("remote schema \"%s\" has no table \"%s\"", import->request->remote_schema, name),
        errhint("Quote names that contain capitals, and check the token's grants."));
  }
}

List *kfdw_import(ImportForeignSchemaStmt *request, Oid server) {
  bool is_public = strcmp(request->remote_schema, "public") == 0;
  if (!is_public && strcmp(request->remote_schema, "audit") != 0) {
    ereport(ERROR, errcode(ERRCODE_FDW_SCHEMA_NOT_FOUND),
            errmsg("remote schema \"%s\" does not exist", request->remote_schema),
            errhint("Import public for streams and views, or audit for the audit tables."));
  }
  kfdw_validate_options(request->options, InvalidOid);
  Import import = {request, kfdw_caller(server, InvalidOid), kfdw_cursor_new(), NIL, NIL, NIL};
  for (size_t i = 0; i < lengthof(SYSTEM_TABLES); i++) {
    if (is_listed(PUBLIC_TABLES, SYSTEM_TABLES[i].name) != is_public) continue;
    add_table(&import, SYSTEM_TABLES[i].name, SYSTEM_TABLES[i].columns, false);
  }
  char *list = "SELECT name, '' FROM _streams UNION ALL SELECT name, 'view' FROM _views";
  // LIMIT TO cannot name a table whose name the database's encoding cannot hold.
  bool is_limited = request->list_type == FDW_IMPORT_SCHEMA_LIMIT_TO;
  List *tables = is_public ? query_pairs(&import, list, is_limited) : NIL;
  ListCell *cell;
  foreach (cell, tables) {
    import.remote_names = lappend(import.remote_names, makeString(linitial((List *)lfirst(cell))));
  }
  foreach (cell, tables) {
    bool is_view = strcmp(lsecond((List *)lfirst(cell)), "view") == 0;
    add_table(&import, linitial((List *)lfirst(cell)), is_view ? "*" : STREAM_COLUMNS, is_view);
  }
  check_listed_names(&import);
  return import.commands;
}
