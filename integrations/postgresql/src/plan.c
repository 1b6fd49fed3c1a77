// Offers the planner a scan, and a lookup for each join on a value that Kimberlite has indexed.

#include "kimberlite_fdw.h"

#include "access/stratnum.h"
#include "access/sysattr.h"
#include "catalog/pg_type.h"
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
// The assumed number of events that have one subject, or one value of an indexed field.
#define ROWS_PER_KEY 10.0
#define KEYS_PER_LIST 10

static bool is_named(const Condition *condition, const char *name) {
  return strcmp(condition->column->remote_name, name) == 0;
}

static bool is_key(const Condition *condition) {
  return condition && condition->strategy == BTEqualStrategyNumber &&
         (is_named(condition, "id") || is_named(condition, "subject"));
}

static void add_scan(PlannerInfo *root, RelOptInfo *rel, double rows, double received, Relids outer,
                     List *pathkeys, const char *order) {
  double per_row = ROW_COST + cpu_tuple_cost + rel->baserestrictcost.per_tuple;
  add_path(rel, (Path *)create_foreignscan_path(root, rel, NULL, rows,
#if PG_VERSION_NUM >= 180000
                                                0,
#endif
                                                QUERY_COST, QUERY_COST + received * per_row,
                                                pathkeys, outer, NULL,
#if PG_VERSION_NUM >= 170000
                                                NIL,
#endif
                                                list_make1(makeString(pstrdup(order)))));
}

// Whether the rows of this scan pass unchanged to a LIMIT, apart from sorting.
static bool feeds_limit(PlannerInfo *root, RelOptInfo *rel) {
  Query *query = root->parse;
  Node *terms = (Node *)list_make2(query->limitCount, query->limitOffset);
  return query->limitCount && query->limitOption != LIMIT_OPTION_WITH_TIES &&
         rel->reloptkind == RELOPT_BASEREL && bms_equal(root->all_baserels, rel->relids) &&
         !query->groupClause && !query->groupingSets && !query->distinctClause && !query->hasAggs &&
         !query->hasWindowFuncs && !query->hasTargetSRFs && !root->hasHavingQual &&
         !query->rowMarks && !contain_volatile_functions(terms) && !contain_subplans(terms);
}

// Returns the remote ORDER BY of a query for the first or newest events, or an empty string. The
// systems sort NULL differently, so the column must not have any.
static const char *remote_order(PlannerInfo *root, RelOptInfo *rel) {
  Query *query = root->parse;
  if (!feeds_limit(root, rel) || list_length(query->sortClause) != 1) return "";
  SortGroupClause *sort = linitial(query->sortClause);
  Node *key = get_sortgroupclause_expr(sort, root->processed_tlist);
  Condition *target = kfdw_target(rel->fdw_private, rel->relid, (Expr *)key);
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

// Whether a join can look up each value. Without an index, every lookup would be a full scan.
static bool is_indexed(const RelOptInfo *rel, const Condition *condition) {
  if (!condition || condition->strategy != BTEqualStrategyNumber) return false;
  const Table *table = rel->fdw_private;
  const Column *column = condition->column;
  if (column->type == TIMESTAMPTZOID || column->type == DATEOID) return false;
  if (is_key(condition) && (column->remote_type == REMOTE_ATTRIBUTE || column->not_null))
    return true;
  // Only the server knows the indexes, and how a view's columns lead to them.
  Caller caller = kfdw_caller(table->server, rel->userid);
  return strcmp(remote_plan(table, &caller, condition, true),
                remote_plan(table, &caller, condition, false)) != 0;
}

static void estimate_size(PlannerInfo *root, RelOptInfo *rel, Oid relation) {
  Table *table = kfdw_table(relation);
  rel->fdw_private = table;
  rel->tuples = table->rows;
  // The size decides whether a join looks up the other table, so it is worth asking the server.
  bool is_joined = rel->joininfo != NIL || rel->has_eclass_joins;
  double most = table->rows;
  List *sent = NIL;
  ListCell *cell;
  foreach (cell, rel->baserestrictinfo) {
    RestrictInfo *info = lfirst_node(RestrictInfo, cell);
    Condition *condition = kfdw_condition(table, rel->relid, info->clause);
    if (!condition) continue;
    sent = lappend(sent, info);
    if (is_key(condition) || (is_joined && !condition->is_exact && is_indexed(rel, condition))) {
      most = Min(most, ROWS_PER_KEY * (condition->is_array ? KEYS_PER_LIST : 1));
    }
  }
  double kept = clauselist_selectivity(root, rel->baserestrictinfo, 0, JOIN_INNER, NULL);
  double received = clauselist_selectivity(root, sent, 0, JOIN_INNER, NULL);
  rel->rows = clamp_row_est(Min(most, table->rows * kept));
  table->received_rows = Min(most, table->rows * received);
}

// Accepts each comparable member of the equivalence classes once. `seen` is a List **.
static bool is_new_target(PlannerInfo *root, RelOptInfo *rel, EquivalenceClass *class,
                          EquivalenceMember *member, void *seen) {
  List **members = seen;
  if (list_member_ptr(*members, member)) return false;
  *members = lappend(*members, member);
  return kfdw_target(rel->fdw_private, rel->relid, member->em_expr) != NULL;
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
  const Table *table = rel->fdw_private;
  double received = table->received_rows;
  const char *order = remote_order(root, rel);
  add_scan(root, rel, rel->rows, received, rel->lateral_relids,
           order[0] ? root->sort_pathkeys : NIL, order);

  ListCell *cell;
  foreach (cell, join_clauses(root, rel)) {
    RestrictInfo *info = lfirst_node(RestrictInfo, cell);
    Relids outer =
        bms_del_member(bms_union(info->clause_relids, rel->lateral_relids), (int)rel->relid);
    if (bms_is_empty(outer) || !join_clause_is_movable_to(info, rel)) continue;
    Condition *condition = kfdw_condition(table, rel->relid, info->clause);
    if (!is_indexed(rel, condition)) continue;
    // Unlike a key, a type selects a large part of a stream.
    double share = is_named(condition, "type") ? received / 10 : Min(received, ROWS_PER_KEY);
    double rows = clamp_row_est(Min(rel->rows, share));
    get_baserel_parampathinfo(root, rel, outer)->ppi_rows = rows;
    add_scan(root, rel, rows, share, outer, NIL, "");
  }
}

// All conditions stay in the plan. The executor derives the remote ones from them, once their
// values are known.
static ForeignScan *make_plan(PlannerInfo *root, RelOptInfo *rel, Oid relation, ForeignPath *path,
                              List *targets, List *clauses, Plan *outer) {
  const Table *table = rel->fdw_private;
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
