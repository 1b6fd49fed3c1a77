// Distinguishes the values that a client has supplied from those that its query has found in rows.
//
// The audit trail keeps the former permanently, and the latter only until the next erasure. A value
// of unknown origin counts as found, which can widen an access report but never omits an access.

#include "kimberlite_fdw.h"

#include "access/transam.h"
#include "catalog/pg_type.h"
#include "nodes/nodeFuncs.h"
#include "nodes/params.h"
#include "tcop/pquery.h"
#include "tcop/tcopprot.h"
#include "utils/builtins.h"
#include "utils/fmgroids.h"
#include "utils/lsyscache.h"

// A user's function may read tables, as the XML exports do. A setting may have been set from a row.
static bool may_return_rows(Oid function, void *unused) {
  return function >= FirstNormalObjectId || function == F_CURRENT_SETTING_TEXT ||
         function == F_CURRENT_SETTING_TEXT_BOOL || get_func_rettype(function) == XMLOID;
}

// Joins and subqueries pass their values as executor parameters.
static bool reads_rows(Node *node, void *unused) {
  if (!node) return false;
  return IsA(node, Var) || (IsA(node, Param) && ((Param *)node)->paramkind != PARAM_EXTERN) ||
         check_functions_in_node(node, may_return_rows, NULL) ||
         expression_tree_walker(node, reads_rows, NULL);
}

bool kfdw_reads_rows(Expr *expression) { return reads_rows((Node *)expression, NULL); }

// The planner replaces a call of an IMMUTABLE function, which may nevertheless read tables, with a
// constant that has no position in the statement.
static bool is_computed(Node *node, void *unused) {
  if (!node) return false;
  return (IsA(node, Const) && ((Const *)node)->location < 0) ||
         expression_tree_walker(node, is_computed, NULL);
}

bool kfdw_is_computed(Expr *expression) { return is_computed((Node *)expression, NULL); }

bool kfdw_is_indirect(const EState *state) {
  // EXECUTE computes its arguments, and runs another statement's text in a hidden, named portal.
  bool is_execute = ActivePortal && !ActivePortal->visible && ActivePortal->name[0];
  if (is_execute || !debug_query_string || strcmp(state->es_sourceText, debug_query_string) != 0) {
    return true;
  }
  // Every function that runs SQL adds an error context. A client's own statement has only that of
  // its parameters. Executor hooks would miss the statement that loads this library.
  for (ErrorContextCallback *context = error_context_stack; context; context = context->previous) {
    if (context->callback != ParamsErrorCallback) return true;
  }
  return false;
}

// Adds the parts of a text between the delimiters of its strings, or else of its numbers.
static List *add_parts(List *parts, const char *text, Oid type) {
  const char *delimiters = type == TEXTOID ? "'{},\"" : "'{},()[]:;= \t\r\n";
  char *rest = pstrdup(text);
  for (char *part; (part = strsep(&rest, delimiters));) parts = lappend(parts, part);
  return parts;
}

static char *text_of(Datum value, Oid type) {
  Oid output;
  bool is_varlena;
  getTypeOutputInfo(type, &output, &is_varlena);
  return OidOutputFunctionCall(output, value);
}

static int compare_parts(const ListCell *a, const ListCell *b) {
  return strcmp(lfirst(a), lfirst(b));
}

static int compare_value(const void *value, const void *cell) {
  return strcmp(value, lfirst((const ListCell *)cell));
}

// Returns the parts of the client's statement and parameters that can be values of a type, sorted.
static List *request_parts(Oid type) {
  List *parts = add_parts(NIL, debug_query_string, type);
  for (ErrorContextCallback *context = error_context_stack; context; context = context->previous) {
    if (context->callback != ParamsErrorCallback) continue;
    const ParamListInfoData *params = ((ParamsErrorCbData *)context->arg)->params;
    for (int i = 0; params && i < params->numParams; i++) {
      const ParamExternData *param = &params->params[i];
      if (param->isnull) continue;
      char *text = text_of(param->value, param->ptype);
      parts = type_is_array(param->ptype) ? add_parts(parts, text, type) : lappend(parts, text);
    }
  }
  list_sort(parts, compare_parts);
  return parts;
}

bool kfdw_are_in_request(const Datum *values, int count, Oid type) {
  const List *parts = request_parts(type);
  for (int i = 0; i < count; i++) {
    const char *value = text_of(values[i], type);
    // Only a literal of its own can have a delimiter in it.
    if (!bsearch(value, parts->elements, parts->length, sizeof(ListCell), compare_value) &&
        !strstr(debug_query_string, quote_literal_cstr(value))) {
      return false;
    }
  }
  return true;
}
