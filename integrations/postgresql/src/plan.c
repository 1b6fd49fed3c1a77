// Offers the planner a scan, and a lookup for each join on a value that Kimberlite has indexed.
//
// There are no statistics, so the costs express a rule: a scan reads the whole stream, whatever its
// conditions, and a lookup is nearly free. If there are many keys after all, the executor switches.

#include "kimberlite_fdw.h"

#include "access/stratnum.h"
#include "access/sysattr.h"
#include "catalog/pg_type.h"
#include "nodes/nodeFuncs.h"
#include "optimizer/clauses.h"
#include "optimizer/cost.h"
#include "optimizer/optimizer.h"
#include "optimizer/pathnode.h"
#include "optimizer/paths.h"
#include "optimizer/planmain.h"
#include "optimizer/restrictinfo.h"
#include "utils/typcache.h"

// A remote query costs about as much as receiving a few hundred rows.
#define QUERY_COST 10.0
#define ROW_COST 0.03
#define LOOKUP_COST 0.001
// The assumed number of events that have one subject, or one value of an indexed field.
#define ROWS_PER_KEY 10.0
#define KEYS_PER_LIST 10
// The assumed number of event types.
#define TYPES 10

// The planner's state for one table in a query.
typedef struct Estimate {
  const Table *table;
  double scan_cost;
  double lookup_cost;
  // For each lookup by a key, the Relids of the tables from which the key comes.
  List *key_sources;
} Estimate;

typedef enum IndexKind { NO_INDEX, ATTRIBUTE_INDEX, FIELD_INDEX } IndexKind;

static set_join_pathlist_hook_type next_join_hook;

static const Table *table_of(const RelOptInfo *rel) {
  return ((const Estimate *)rel->fdw_private)->table;
}

static bool is_named(const Condition *condition, const char *name) {
  return strcmp(condition->column->remote_name, name) == 0;
}

static bool is_key(const Condition *condition) {
  return condition && condition->strategy == BTEqualStrategyNumber &&
         (is_named(condition, "id") || is_named(condition, "subject"));
}

static void add_scan(PlannerInfo *root, RelOptInfo *rel, double rows, double cost, Relids outer,
                     List *pathkeys, const char *order) {
  add_path(rel, (Path *)create_foreignscan_path(root, rel, NULL, rows,
#if PG_VERSION_NUM >= 180000
                                                0,
#endif
                                                Min(cost, QUERY_COST), cost, pathkeys, outer, NULL,
#if PG_VERSION_NUM >= 170000
                                                NIL,
#endif
                                                list_make1(makeString(pstrdup(order)))));
}

// Whether the rows of this scan pass unchanged to a LIMIT, apart from sorting. The audit trail
// would show a limit that comes from rows, as the last offset that the query read.
static bool feeds_limit(PlannerInfo *root, RelOptInfo *rel) {
  Query *query = root->parse;
  Node *terms = (Node *)list_make2(query->limitCount, query->limitOffset);
  return query->limitCount && query->limitOption != LIMIT_OPTION_WITH_TIES &&
         rel->reloptkind == RELOPT_BASEREL && bms_equal(root->all_baserels, rel->relids) &&
         !query->groupClause && !query->groupingSets && !query->distinctClause && !query->hasAggs &&
         !query->hasWindowFuncs && !query->hasTargetSRFs && !root->hasHavingQual &&
         !query->rowMarks && !kfdw_reads_rows((Expr *)terms) &&
         !contain_volatile_functions(terms) && !contain_subplans(terms);
}

// Returns the remote ORDER BY of a query for the first or newest events, or an empty string. The
// systems sort NULL differently, so the column must not have any.
static const char *remote_order(PlannerInfo *root, RelOptInfo *rel) {
  Query *query = root->parse;
  if (!feeds_limit(root, rel) || list_length(query->sortClause) != 1) return "";
  SortGroupClause *sort = linitial(query->sortClause);
  Node *key = get_sortgroupclause_expr(sort, root->processed_tlist);
  Condition *target = kfdw_target(table_of(rel), rel->relid, (Expr *)key);
  const Column *column = target ? target->column : NULL;
  if (!column || !column->not_null || (column->type != INT8OID && column->type != TIMESTAMPTZOID)) {
    return "";
  }
  TypeCacheEntry *type = lookup_type_cache(column->type, TYPECACHE_LT_OPR | TYPECACHE_GT_OPR);
  if (sort->sortop != type->lt_opr && sort->sortop != type->gt_opr) return "";
  return psprintf(" ORDER BY %s%s", target->target, sort->sortop == type->gt_opr ? " DESC" : "");
}

// Returns Kimberlite's plan for selecting a condition's target, with or without an equality on it.
static char *remote_plan(const Table *table, const Caller *caller, const Condition *condition,
                         bool with_equality) {
  Statement statement = {.params = NIL};
  initStringInfo(&statement.sql);
  appendStringInfo(&statement.sql, "EXPLAIN QUERY PLAN SELECT %s FROM ", condition->target);
  kfdw_append_name(&statement.sql, table->remote_name);
  if (with_equality) {
    appendStringInfo(&statement.sql, " WHERE %s = ?", condition->target);
    kfdw_bind_integer(&statement, 0);
  }
  Cursor *cursor = kfdw_cursor_new();
  kfdw_cursor_open(cursor, caller, &statement, false);
  StringInfoData plan;
  initStringInfo(&plan);
  while (kfdw_cursor_next(cursor)) {
    Cell detail = kfdw_cursor_cell(cursor, 3);
    if (detail.bytes) appendBinaryStringInfo(&plan, detail.bytes, detail.length);
  }
  return plan.data;
}

// Returns the index that finds a condition's values. Without one, each lookup would be a full scan.
static IndexKind index_of(const RelOptInfo *rel, const Condition *condition) {
  if (!condition || condition->strategy != BTEqualStrategyNumber) return NO_INDEX;
  const Table *table = table_of(rel);
  const Column *column = condition->column;
  if (column->type == TIMESTAMPTZOID || column->type == DATEOID) return NO_INDEX;
  if (is_key(condition) && (column->remote_type == REMOTE_ATTRIBUTE || column->not_null)) {
    return ATTRIBUTE_INDEX;
  }
  // Only the server knows the indexes, and how a view's columns lead to them.
  Caller caller = kfdw_caller(table->server, rel->userid);
  const char *plan = remote_plan(table, &caller, condition, true);
  if (strcmp(plan, remote_plan(table, &caller, condition, false)) == 0) return NO_INDEX;
  return strstr(plan, " field") ? FIELD_INDEX : ATTRIBUTE_INDEX;
}

// Whether an expression has a value from the current row of an enclosing query.
static bool is_correlated(Node *node, void *root) {
  if (!node) return false;
  if (!IsA(node, Param)) return expression_tree_walker(node, is_correlated, root);
  const Param *param = (Param *)node;
  for (PlannerInfo *level = root; level && param->paramkind == PARAM_EXEC;
       level = level->parent_root) {
    ListCell *cell;
    foreach (cell, level->plan_params) {
      if (lfirst_node(PlannerParamItem, cell)->paramId == param->paramid) return true;
    }
  }
  return false;
}

static void estimate_size(PlannerInfo *root, RelOptInfo *rel, Oid relation) {
  const Table *table = kfdw_table(relation);
  Estimate *estimate = palloc(sizeof(Estimate));
  *estimate = (Estimate){.table = table, .lookup_cost = LOOKUP_COST};
  rel->fdw_private = estimate;
  rel->tuples = table->rows;
  // The size decides whether a join looks up the other table, so it is worth asking the server.
  bool is_joined = rel->joininfo != NIL || rel->has_eclass_joins;
  bool is_alone = bms_membership(root->all_baserels) == BMS_SINGLETON;
  bool is_subquery_lookup = false;
  double kept = table->rows;
  double read = table->rows;
  ListCell *cell;
  foreach (cell, rel->baserestrictinfo) {
    Condition *condition =
        kfdw_condition(table, rel->relid, lfirst_node(RestrictInfo, cell)->clause);
    if (!condition || is_named(condition, "type")) continue;
    bool is_lookup = is_alone && is_correlated((Node *)condition->value, root->parent_root);
    bool asks = !is_key(condition) && (is_lookup || (is_joined && !condition->is_exact));
    IndexKind index = asks ? index_of(rel, condition) : NO_INDEX;
    if (!is_key(condition) && index == NO_INDEX) continue;
    double rows = ROWS_PER_KEY * (condition->is_array ? KEYS_PER_LIST : 1);
    kept = Min(kept, rows);
    // A view's column for an attribute may be the type under another name.
    read = Min(read, index == ATTRIBUTE_INDEX ? table->rows / TYPES : rows);
    is_subquery_lookup |= is_lookup;
    // The query has named its events, so one remote query is better than a join's lookups.
    if (is_key(condition)) estimate->lookup_cost = QUERY_COST;
  }
  double share = clauselist_selectivity(root, rel->baserestrictinfo, 0, JOIN_INNER, NULL);
  rel->rows = is_subquery_lookup ? 1 : clamp_row_est(Min(kept, table->rows * share));
  estimate->scan_cost =
      is_subquery_lookup ? LOOKUP_COST : QUERY_COST + read * (ROW_COST + cpu_tuple_cost);
}

// Accepts each comparable member of the equivalence classes once. `seen` is a List **.
static bool is_new_target(PlannerInfo *root, RelOptInfo *rel, EquivalenceClass *class,
                          EquivalenceMember *member, void *seen) {
  List **members = seen;
  if (list_member_ptr(*members, member)) return false;
  *members = lappend(*members, member);
  return kfdw_target(table_of(rel), rel->relid, member->em_expr) != NULL;
}

static List *join_clauses(PlannerInfo *root, RelOptInfo *rel) {
  List *clauses = list_copy(rel->joininfo);
  List *seen = NIL;
  while (rel->has_eclass_joins) {
    List *implied = generate_implied_equalities_for_column(root, rel, is_new_target, &seen,
                                                           rel->lateral_referencers);
    if (implied == NIL) break;
    clauses = list_concat(clauses, implied);
  }
  return clauses;
}

static void add_paths(PlannerInfo *root, RelOptInfo *rel, Oid relation) {
  Estimate *estimate = rel->fdw_private;
  const char *order = remote_order(root, rel);
  add_scan(root, rel, rel->rows, estimate->scan_cost, rel->lateral_relids,
           order[0] ? root->sort_pathkeys : NIL, order);

  ListCell *cell;
  foreach (cell, join_clauses(root, rel)) {
    RestrictInfo *info = lfirst_node(RestrictInfo, cell);
    Relids outer =
        bms_del_member(bms_union(info->clause_relids, rel->lateral_relids), (int)rel->relid);
    if (bms_is_empty(outer) || !join_clause_is_movable_to(info, rel)) continue;
    Condition *condition = kfdw_condition(estimate->table, rel->relid, info->clause);
    if (index_of(rel, condition) == NO_INDEX) continue;
    // Unlike a key, a type selects a large part of a stream.
    bool is_type = is_named(condition, "type");
    if (!is_type) estimate->key_sources = lappend(estimate->key_sources, outer);
    // The planner charges a nested loop for each of these rows, which would favor hash joins.
    get_baserel_parampathinfo(root, rel, outer)->ppi_rows = 1;
    add_scan(root, rel, 1, is_type ? QUERY_COST : estimate->lookup_cost, outer, NIL, "");
  }
}

// Limits the estimated size of a join by a key. Without statistics, PostgreSQL assumes only 200
// distinct keys, and would scan and merge both tables to avoid sorting the imagined result.
static void limit_join_size(PlannerInfo *root, RelOptInfo *join, RelOptInfo *outer,
                            RelOptInfo *inner, JoinType type, JoinPathExtraData *extra) {
  if (next_join_hook) next_join_hook(root, join, outer, inner, type, extra);
  if (!IS_SIMPLE_REL(inner) || !inner->fdwroutine || !inner->fdw_private ||
      inner->fdwroutine->GetForeignRelSize != estimate_size) {
    return;
  }
  ListCell *source;
  foreach (source, ((Estimate *)inner->fdw_private)->key_sources) {
    if (!bms_is_subset(lfirst(source), outer->relids)) continue;
    join->rows = Min(join->rows, outer->rows * ROWS_PER_KEY);
    ListCell *cell;
    foreach (cell, join->pathlist) {
      Path *path = lfirst(cell);
      path->rows = Min(path->rows, join->rows);
    }
  }
}

void kfdw_install_join_hook(void) {
  next_join_hook = set_join_pathlist_hook;
  set_join_pathlist_hook = limit_join_size;
}

// All conditions stay in the plan. The executor derives the remote ones from them, once their
// values are known.
static ForeignScan *make_plan(PlannerInfo *root, RelOptInfo *rel, Oid relation, ForeignPath *path,
                              List *targets, List *clauses, Plan *outer) {
  const Table *table = table_of(rel);
  List *conditions = extract_actual_clauses(clauses, false);
  Bitmapset *used = NULL;
  pull_varattnos((Node *)rel->reltarget->exprs, rel->relid, &used);
  pull_varattnos((Node *)conditions, rel->relid, &used);
  bool needs_whole_row = bms_is_member(-FirstLowInvalidHeapAttributeNumber, used);
  List *columns = NIL;
  for (int number = 1; number <= table->column_count; number++) {
    if (OidIsValid(table->columns[number].type) &&
        (needs_whole_row || bms_is_member(number - FirstLowInvalidHeapAttributeNumber, used))) {
      columns = lappend_int(columns, number);
    }
  }
  String *order = linitial(path->fdw_private);
  List *limit = NIL;
  if (feeds_limit(root, rel) && (!root->parse->sortClause || strVal(order)[0])) {
    limit = list_make1(copyObjectImpl(root->parse->limitCount));
    if (root->parse->limitOffset) limit = lappend(limit, copyObjectImpl(root->parse->limitOffset));
  }
  return make_foreignscan(targets, conditions, rel->relid, limit, list_make2(columns, order), NIL,
                          NIL, outer);
}

void kfdw_add_planner(FdwRoutine *routine) {
  routine->GetForeignRelSize = estimate_size;
  routine->GetForeignPaths = add_paths;
  routine->GetForeignPlan = make_plan;
}
