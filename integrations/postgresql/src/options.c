// The settings, and the options of servers, user mappings, tables and columns.

#include "kimberlite_fdw.h"

#include <ctype.h>

#include "access/table.h"
#include "catalog/pg_attribute.h"
#include "catalog/pg_foreign_server.h"
#include "catalog/pg_foreign_table.h"
#include "catalog/pg_type.h"
#include "catalog/pg_user_mapping.h"
#include "commands/defrem.h"
#include "miscadmin.h"
#include "utils/guc.h"
#include "utils/rel.h"

// With this assumed size, a join switches from lookups to a scan after 2,500 keys.
#define DEFAULT_ROWS 1e6

typedef enum OptionKind { STRING, NUMBER, BOOLEAN, ADDRESSES, LOCAL_FILE, TYPE_NAME } OptionKind;

typedef struct Option {
  const char *name;
  Oid catalog;
  OptionKind kind;
} Option;

static const Option OPTIONS[] = {
    {"addresses", ForeignServerRelationId, ADDRESSES},
    {"tenant", ForeignServerRelationId, NUMBER},
    {"timeout_ms", ForeignServerRelationId, NUMBER},
    {"connect_timeout_ms", ForeignServerRelationId, NUMBER},
    {"tls_server_name", ForeignServerRelationId, STRING},
    {"tls_ca_file", ForeignServerRelationId, LOCAL_FILE},
    {"token", UserMappingRelationId, STRING},
    {"token_file", UserMappingRelationId, LOCAL_FILE},
    {"tls_client_cert_file", UserMappingRelationId, LOCAL_FILE},
    {"tls_client_key_file", UserMappingRelationId, LOCAL_FILE},
    {"table_name", ForeignTableRelationId, STRING},
    {"rows", ForeignTableRelationId, NUMBER},
    {"column_name", AttributeRelationId, STRING},
    {"remote_type", AttributeRelationId, TYPE_NAME},
    {"or_null", AttributeRelationId, BOOLEAN},
};

// The values of the option remote_type, in the order of RemoteType.
static const char *const REMOTE_TYPES[] = {"untyped",       "attribute", "text",
                                           "integer",       "timestamp", "timestamp_ns",
                                           "calendar_date", "blob",      "other"};
StaticAssertDecl(lengthof(REMOTE_TYPES) == REMOTE_OTHER + 1, "each RemoteType needs a name");

static char *purpose_setting;
static char *as_of_setting;

// Whether PostgreSQL has discarded a value of kimberlite.as_of that came from SET, or one that came
// from the connection's options.
static bool set_was_denied;
static bool default_was_denied;

static const char *copy_or_empty(const char *value) { return pstrdup(value ? value : ""); }

// kimberlite.as_of also applies inside other owners' views, where the past can undo a restriction.
// It therefore needs a grant.
void kfdw_define_settings(void) {
  DefineCustomStringVariable("kimberlite.purpose", "The purpose that the audit trail records.",
                             NULL, &purpose_setting, "", PGC_USERSET, 0, NULL, NULL, NULL);
  // Anyone can set a parameter that is not yet defined. PostgreSQL checks it here, but only warns.
  const char *name = "kimberlite.as_of";
  const char *placeholder = GetConfigOption(name, true, false);
  const char *old_value = copy_or_empty(placeholder);
  const char *old_default = copy_or_empty(placeholder ? GetConfigOptionResetString(name) : NULL);
  DefineCustomStringVariable(name, "The log position or time that queries see.", NULL,
                             &as_of_setting, "", PGC_SUSET, 0, NULL, NULL, NULL);
  set_was_denied = strcmp(old_value, as_of_setting) != 0;
  default_was_denied = strcmp(old_default, GetConfigOptionResetString(name)) != 0;
  MarkGUCPrefixReserved("kimberlite");
}

Caller kfdw_caller(Oid server, Oid user) {
  // The present must not pass for the past. Had the parameter been defined, SET would have failed
  // once, and a connection with such options would have been rejected.
  if (set_was_denied || default_was_denied) {
    set_was_denied = false;
    ereport(ERROR, errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
            errmsg("permission denied to set parameter \"kimberlite.as_of\""),
            errhint("A superuser can run GRANT SET ON PARAMETER kimberlite.as_of."));
  }
  Oid mapped = OidIsValid(user) ? user : GetUserId();
  return (Caller){server, mapped, pstrdup(purpose_setting), pstrdup(as_of_setting)};
}

const char *kfdw_option(List *options, const char *name) {
  ListCell *cell;
  foreach (cell, options) {
    DefElem *option = lfirst_node(DefElem, cell);
    if (strcmp(option->defname, name) == 0) return defGetString(option);
  }
  return NULL;
}

uint64 kfdw_parse_number(const char *name, const char *value) {
  char *end;
  errno = 0;
  uint64 number = strtou64(value, &end, 10);
  if (!isdigit((unsigned char)value[0]) || *end != '\0' || errno != 0) {
    ereport(ERROR, errcode(ERRCODE_INVALID_PARAMETER_VALUE),
            errmsg("%s must be an unsigned 64-bit integer", name));
  }
  return number;
}

static RemoteType parse_remote_type(const char *name) {
  for (size_t type = 0; type < lengthof(REMOTE_TYPES); type++) {
    if (strcmp(name, REMOTE_TYPES[type]) == 0) return (RemoteType)type;
  }
  ereport(ERROR, errcode(ERRCODE_INVALID_PARAMETER_VALUE),
          errmsg("remote_type \"%s\" is unknown", name),
          errhint("Use untyped, attribute, text, integer, timestamp, timestamp_ns, calendar_date, "
                  "blob or other."));
}

// Rejects addresses that the library could take for a local database. The library ignores leading
// spaces and quotes, so the first host must begin with a letter, a digit or a bracket.
static void check_network_addresses(const char *addresses) {
  bool has_scheme = strncmp(addresses, "tls://", 6) == 0 || strncmp(addresses, "tcp://", 6) == 0;
  const char *hosts = addresses + (has_scheme ? 6 : strspn(addresses, " \t\r\n"));
  unsigned char first = (unsigned char)hosts[0];
  bool is_host = first == '[' || (!IS_HIGHBIT_SET(first) && isalnum(first));
  if (!is_host || strpbrk(addresses, "?#@\\") || pg_strncasecmp(hosts, "memory:", 7) == 0 ||
      pg_strncasecmp(hosts, "embedded:", 9) == 0) {
    ereport(ERROR, errcode(ERRCODE_INVALID_PARAMETER_VALUE),
            errmsg("addresses must name Kimberlite servers"),
            errhint("Write host:port, or tcp://host:port for a server without TLS. Separate "
                    "members with commas."));
  }
}

static const Option *find_option(const char *name, Oid catalog) {
  StringInfoData valid;
  initStringInfo(&valid);
  for (const Option *option = OPTIONS; option < OPTIONS + lengthof(OPTIONS); option++) {
    if (option->catalog != catalog) continue;
    if (strcmp(option->name, name) == 0) return option;
    appendStringInfo(&valid, "%s%s", valid.len ? ", " : "", option->name);
  }
  ereport(ERROR, errcode(ERRCODE_FDW_INVALID_OPTION_NAME), errmsg("invalid option \"%s\"", name),
          errhint("Valid options here: %s.", valid.len ? valid.data : "none"));
}

// ALTER also passes the unchanged options, so only a superuser can alter an object with a file.
void kfdw_validate_options(List *options, Oid catalog) {
  ListCell *cell;
  foreach (cell, options) {
    DefElem *option = lfirst_node(DefElem, cell);
    const char *value = defGetString(option);
    OptionKind kind = find_option(option->defname, catalog)->kind;
    if (kind == NUMBER) kfdw_parse_number(option->defname, value);
    if (kind == BOOLEAN) defGetBoolean(option);
    if (kind == ADDRESSES) check_network_addresses(value);
    if (kind == TYPE_NAME) parse_remote_type(value);
    if (kind == LOCAL_FILE && !superuser()) {
      ereport(ERROR, errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
              errmsg("only a superuser may use the option %s", option->defname));
    }
  }
}

// Returns the options of the server and of the user's mapping, as they are now.
List *kfdw_client_options(Oid server_id, Oid user) {
  ForeignServer *server = GetForeignServer(server_id);
  List *mapping = GetUserMapping(user, server_id)->options;
  const char *addresses = kfdw_option(server->options, "addresses");
  if (!addresses) {
    ereport(ERROR, errcode(ERRCODE_FDW_OPTION_NAME_NOT_FOUND),
            errmsg("server \"%s\" needs the option addresses", server->servername));
  }
  // Without a token, a server could admit the caller because of where PostgreSQL runs.
  const char *token = kfdw_option(mapping, "token");
  const char *token_file = kfdw_option(mapping, "token_file");
  if ((!token || !token[0]) && (!token_file || !token_file[0])) {
    ereport(ERROR, errcode(ERRCODE_INVALID_AUTHORIZATION_SPECIFICATION),
            errmsg("the user mapping for server \"%s\" needs a token", server->servername));
  }
  ListCell *cell;
  foreach (cell, mapping) {
    const char *name = lfirst_node(DefElem, cell)->defname;
    // The owner could redirect the server, and so receive the file's contents.
    if (find_option(name, UserMappingRelationId)->kind == LOCAL_FILE &&
        !superuser_arg(server->owner)) {
      ereport(ERROR, errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
              errmsg("the option %s requires that a superuser owns server \"%s\"", name,
                     server->servername));
    }
  }
  foreach (cell, server->options) {
    // This rejects an option that the validator has not seen.
    find_option(lfirst_node(DefElem, cell)->defname, ForeignServerRelationId);
  }
  check_network_addresses(addresses);
  return list_concat(server->options, mapping);
}

static NullRule null_rule_of(const Table *table, const Column *column, DefElem *or_null) {
  if (column->type != JSONBOID && column->type != TEXTOID) return NULL_FOR_NONE;
  if (or_null) return defGetBoolean(or_null) ? NULL_FOR_ALL : NULL_FOR_NONE;
  // These tables record what callers sent, and no caller may make them unreadable.
  if (table->remote_name[0] == '_' && strcmp(table->remote_name, "_events") != 0) {
    return NULL_FOR_ALL;
  }
  bool has_any_bytes = column->type == JSONBOID && column->remote_type == REMOTE_BLOB;
  return has_any_bytes ? NULL_FOR_NON_JSON : NULL_FOR_NONE;
}

static Column column_of(const Table *table, Oid relation, Form_pg_attribute attribute) {
  Column column = {.name = pstrdup(NameStr(attribute->attname)),
                   .type = attribute->atttypid,
                   .typmod = attribute->atttypmod,
                   .not_null = attribute->attnotnull};
  column.remote_name = column.name;
  DefElem *or_null = NULL;
  ListCell *cell;
  foreach (cell, GetForeignColumnOptions(relation, attribute->attnum)) {
    DefElem *option = lfirst_node(DefElem, cell);
    OptionKind kind = find_option(option->defname, AttributeRelationId)->kind;
    if (kind == STRING) column.remote_name = defGetString(option);
    if (kind == TYPE_NAME) column.remote_type = parse_remote_type(defGetString(option));
    if (kind == BOOLEAN) or_null = option;
  }
  column.null_rule = null_rule_of(table, &column, or_null);
  return column;
}

// The caller holds a lock on the relation.
Table *kfdw_table(Oid relation_id) {
  ForeignTable *foreign = GetForeignTable(relation_id);
  Relation relation = table_open(relation_id, NoLock);
  TupleDesc attributes = RelationGetDescr(relation);
  const char *name = kfdw_option(foreign->options, "table_name");
  const char *rows = kfdw_option(foreign->options, "rows");
  Table *table = palloc(sizeof(Table));
  *table = (Table){.server = foreign->serverid,
                   .remote_name = name ? name : pstrdup(RelationGetRelationName(relation)),
                   .rows = rows ? (double)kfdw_parse_number("rows", rows) : DEFAULT_ROWS,
                   .column_count = attributes->natts,
                   .columns = palloc0(sizeof(Column) * (attributes->natts + 1))};
  for (int number = 1; number <= attributes->natts; number++) {
    Form_pg_attribute attribute = TupleDescAttr(attributes, number - 1);
    if (!attribute->attisdropped) table->columns[number] = column_of(table, relation_id, attribute);
  }
  table_close(relation, NoLock);
  return table;
}
