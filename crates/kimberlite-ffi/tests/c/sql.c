/* SQL: parameters of every type, cells of every type, cuts, and cursors. */
#include "harness.h"

static KmbQueryResult *query(KmbClient *client, const char *sql) {
  KmbQueryResult *result = NULL;
  CHECK(kmb_client_query(client, sql, NULL, 0, &result) == KMB_OK);
  return result;
}

/* A name applies to the value after it, and every value needs one. */
static void check_named_parameters(KmbClient *client) {
  const KmbQueryParam a = {KMB_PARAM_NAME, {.bytes = {(const uint8_t *)"a", 1}}};
  const KmbQueryParam b = {KMB_PARAM_NAME, {.bytes = {(const uint8_t *)"b", 1}}};
  const KmbQueryParam null = {KMB_PARAM_NAME, {.bytes = {NULL, 1}}};
  const KmbQueryParam two = {KMB_PARAM_INT64, {.i64 = 2}}, nine = {KMB_PARAM_INT64, {.i64 = 9}};
  const KmbQueryParam params[] = {b, two, a, nine}, unpaired[] = {a, b, nine, two, null, two};
  const char *sql = "SELECT :a - @b";
  KmbQueryResult *r = NULL;
  int64_t difference = 0;
  CHECK(kmb_client_query(client, sql, params, 4, &r) == KMB_OK);
  CHECK(kmb_query_result_get_i64(r, 0, 0, &difference) == KMB_OK && difference == 7);
  kmb_query_result_free(r);
  LAST(KMB_ERR_INVALID_ARGUMENT, ":a", kmb_client_query(client, sql, params, 2, &r));
  LAST(KMB_ERR_INVALID_ARGUMENT, "params[2]", kmb_client_query(client, sql, params, 3, &r));
  LAST(KMB_ERR_INVALID_ARGUMENT, "or none", kmb_client_query(client, sql, params + 1, 3, &r));
  LAST(KMB_ERR_INVALID_ARGUMENT, "params[0]", kmb_client_query(client, sql, unpaired, 4, &r));
  LAST(KMB_ERR_NULL_POINTER, "params[0]", kmb_client_query(client, sql, unpaired + 4, 2, &r));
}

/* Labels stay with their value when names reorder it, and every label needs a value. */
static void check_labels(KmbClient *client) {
  const KmbQueryParam a = {KMB_PARAM_NAME, {.bytes = {(const uint8_t *)"a", 1}}};
  const KmbQueryParam b = {KMB_PARAM_NAME, {.bytes = {(const uint8_t *)"b", 1}}};
  const KmbQueryParam gold = {KMB_PARAM_LABEL, {.bytes = {(const uint8_t *)"gold", 4}}};
  const KmbQueryParam two = {KMB_PARAM_INT64, {.i64 = 2}};
  const KmbQueryParam params[] = {b, two, gold, a, two}, unpaired[] = {a, gold};
  const char *sql = "SELECT ('gold' = :a) + 10 * ('gold' = :b) + 100 * @b -- a comment";
  KmbQueryResult *r = NULL;
  int64_t sum = 0;
  CHECK(kmb_client_query(client, sql, params, 5, &r) == KMB_OK);
  CHECK(kmb_query_result_get_i64(r, 0, 0, &sum) == KMB_OK && sum == 210);
  kmb_query_result_free(r);
  CHECK(kmb_client_query(client, "SELECT 'gold' = ? /* open", params + 1, 2, &r) == KMB_OK);
  CHECK(kmb_query_result_get_i64(r, 0, 0, &sum) == KMB_OK && sum == 1);
  kmb_query_result_free(r);
  LAST(KMB_ERR_INVALID_ARGUMENT, "no value", kmb_client_query(client, sql, unpaired, 2, &r));
  LAST(KMB_ERR_INVALID_ARGUMENT, "no value", kmb_client_query(client, sql, unpaired + 1, 1, &r));
  sql = "SELECT 1";
  LAST(KMB_ERR_INVALID_ARGUMENT, "holds 1", kmb_client_query(client, sql, params + 1, 2, &r));
}

/* Each kind of duration and a time of day equal the notations of other SDKs. */
static void check_notations(KmbClient *client) {
  const KmbQueryParam params[] = {
      {KMB_PARAM_DURATION, {.bytes = {(const uint8_t *)"PT48H", 5}}},
      {KMB_PARAM_NANOSECONDS, {.i64 = 1500000000}},
      {KMB_PARAM_TIME_OF_DAY, {.bytes = {(const uint8_t *)"08:30:00.25", 11}}},
      {KMB_PARAM_DURATION, {.bytes = {(const uint8_t *)"P1M", 3}}},
      {KMB_PARAM_TIME_OF_DAY, {.bytes = {(const uint8_t *)"noon", 4}}},
  };
  const char *sql = "SELECT ?1 = '2.00:00:00' AND ?2 = 'PT1.5S' AND ?2 = 1500000000 AND "
                    "?3 = '08:30:00.250' AND ?3 >= '08:30:00.250000' AND ?3 < '09:00:00'";
  KmbQueryResult *r = NULL;
  int64_t is_true = 0;
  CHECK(kmb_client_query(client, sql, params, 3, &r) == KMB_OK);
  CHECK(kmb_query_result_get_i64(r, 0, 0, &is_true) == KMB_OK && is_true == 1);
  kmb_query_result_free(r);
  LAST(KMB_ERR_INVALID_ARGUMENT, "params[2]", kmb_client_query(client, sql, params + 1, 3, &r));
  LAST(KMB_ERR_INVALID_ARGUMENT, "08:30:00", kmb_client_query(client, sql, params + 4, 1, &r));
}

static void check_parameters(KmbClient *client) {
  KmbQueryParam params[7];
  memset(params, 0xee, sizeof params);
  params[0].type = KMB_PARAM_INT64;
  params[0].value.i64 = INT64_MIN + 1;
  params[1].type = KMB_PARAM_STRING;
  params[1].value.str = "grün";
  params[2].type = KMB_PARAM_BYTES;
  params[2].value.bytes = (KmbBytes){(const uint8_t *)"\0\xff", 2};
  params[3].type = KMB_PARAM_BOOL;
  params[3].value.boolean = true;
  params[4].type = KMB_PARAM_NULL;
  params[5].type = KMB_PARAM_FLOAT64;
  params[5].value.f64 = -0.5;
  params[6].type = KMB_PARAM_TEXT;
  params[6].value.bytes = (KmbBytes){(const uint8_t *)"text!", 4};
  const char *sql = "SELECT ? AS a, ? AS b, ? AS c, ? AS d, ? AS e, ? AS f, ? AS g";
  KmbQueryResult *r = NULL;
  OK(kmb_query(client, sql, strlen(sql), params, 7, KMB_AT_NOW, 0, NULL, &r, DETAIL));
  CHECK(r->row_count == 1 && r->column_count == 7);

  int64_t integer = 0;
  double number = 0;
  bool truth = false, null = false;
  const char *text = NULL;
  const uint8_t *data = NULL;
  size_t len = 0;
  KmbParamType type = 99;
  uint64_t position = 0;
  CHECK(kmb_query_result_get_i64(r, 0, 0, &integer) == KMB_OK && integer == INT64_MIN + 1);
  CHECK(kmb_query_result_get_string(r, 0, 1, &text) == KMB_OK && strcmp(text, "grün") == 0);
  OK(kmb_query_result_get_text(r, 0, 1, &text, &len, DETAIL));
  CHECK(len == 5 && text[5] == 0);
  OK(kmb_query_result_get_bytes(r, 0, 2, &data, &len, DETAIL));
  CHECK(len == 2 && data[0] == 0 && data[1] == 0xff);
  OK(kmb_query_result_get_bytes(r, 0, 1, &data, &len, DETAIL));
  CHECK(len == 5 && memcmp(data, "grün", 5) == 0);
  OK(kmb_query_result_get_bool(r, 0, 3, &truth, DETAIL));
  CHECK(truth);
  OK(kmb_query_result_is_null(r, 0, 4, &null, DETAIL));
  CHECK(null);
  OK(kmb_query_result_is_null(r, 0, 0, &null, DETAIL));
  CHECK(!null);
  OK(kmb_query_result_get_f64(r, 0, 5, &number, DETAIL));
  CHECK(number == -0.5);
  OK(kmb_query_result_get_f64(r, 0, 3, &number, DETAIL));
  CHECK(number == 1.0);
  CHECK(kmb_query_result_get_string(r, 0, 6, &text) == KMB_OK && strcmp(text, "text") == 0);
  OK(kmb_query_result_get_type(r, 0, 5, &type, DETAIL));
  CHECK(type == KMB_PARAM_FLOAT64);
  OK(kmb_query_result_get_type(r, 0, 4, &type, DETAIL));
  CHECK(type == KMB_PARAM_NULL);
  OK(kmb_query_result_column_name(r, 6, &text, &len, DETAIL));
  CHECK(len == 1 && strcmp(text, "g") == 0);
  OK(kmb_query_result_position(r, &position, DETAIL));
  CHECK(position > 0);

  LAST(KMB_ERR_INVALID_ARGUMENT, "row", kmb_query_result_get_i64(r, 1, 0, &integer));
  LAST(KMB_ERR_INVALID_ARGUMENT, "column", kmb_query_result_get_i64(r, 0, 7, &integer));
  LAST(KMB_ERR_INVALID_ARGUMENT, "String", kmb_query_result_get_i64(r, 0, 1, &integer));
  LAST(KMB_ERR_INVALID_ARGUMENT, "Int64", kmb_query_result_get_string(r, 0, 0, &text));
  NAMES(KMB_ERR_INVALID_ARGUMENT, "Bytes", kmb_query_result_get_f64(r, 0, 2, &number, DETAIL));
  NAMES(KMB_ERR_INVALID_ARGUMENT, "exactly", kmb_query_result_get_f64(r, 0, 0, &number, DETAIL));
  NAMES(KMB_ERR_INVALID_ARGUMENT, "Int64", kmb_query_result_get_bool(r, 0, 0, &truth, DETAIL));
  NAMES(KMB_ERR_INVALID_ARGUMENT, "CAST",
        kmb_query_result_get_text(r, 0, 2, &text, &len, DETAIL));
  NAMES(KMB_ERR_INVALID_ARGUMENT, "Null",
        kmb_query_result_get_bytes(r, 0, 4, &data, &len, DETAIL));
  NAMES(KMB_ERR_INVALID_ARGUMENT, "column",
        kmb_query_result_column_name(r, 7, &text, &len, DETAIL));
  NAMES(KMB_ERR_INVALID_ARGUMENT, "column",
        kmb_query_result_column_type(r, 7, &text, &len, DETAIL));
  kmb_query_result_free(r);

  params[0].type = 6;
  LAST(KMB_ERR_INVALID_ARGUMENT, "params[0].type",
       kmb_client_query(client, "SELECT ?", params, 1, &r));
  NAMES(KMB_ERR_INVALID_ARGUMENT, "at_kind",
        kmb_query(client, TEXT("SELECT 1"), NULL, 0, 3, 0, NULL, &r, DETAIL));
}

/* Parameters and cells of every type, errors of statements, and queries of the past. */
void test_query(const Backend *backend) {
  KmbClient *client = client_for(backend);
  uint64_t stream_id = stream_for(client, "query_test");
  append_some(client, stream_id, 3);
  check_parameters(client);
  check_named_parameters(client);
  check_labels(client);
  check_notations(client);

  KmbQueryResult *r = query(client, "SELECT id, data FROM query_test WHERE id >= 1 ORDER BY id");
  CHECK(r->row_count == 2 && r->column_count == 2);
  KmbCells cells;
  OK(kmb_query_result_cells(r, &cells, DETAIL));
  CHECK(cells.row_count == 2 && cells.column_count == 2 && cells.heap_len == 4);
  CHECK(cells.types[0] == KMB_PARAM_INT64 && cells.types[3] == KMB_PARAM_BYTES);
  CHECK(cells.values[0] == 1 && cells.values[2] == 2);
  CHECK((cells.values[3] & 0xffffffff) == 2);
  CHECK(memcmp(cells.heap + (cells.values[3] >> 32), "e2", 2) == 0);
  const char *type = NULL;
  size_t len = 0;
  OK(kmb_query_result_column_type(r, 0, &type, &len, DETAIL));
  CHECK(len == 7 && strcmp(type, "INTEGER") == 0);
  kmb_query_result_free(r);

  KmbAppended appended;
  const uint32_t lens[] = {1};
  OK(kmb_stream_append(client, stream_id, (const uint8_t *)"x", 1, lens, 1, AT_OFFSET(3), NULL,
                       &appended, DETAIL));
  int64_t count = 0;
  const char *sql = "SELECT COUNT(*) FROM query_test";
  CHECK(kmb_client_query_at(client, sql, NULL, 0, appended.position - 1, &r) == KMB_OK);
  CHECK(kmb_query_result_get_i64(r, 0, 0, &count) == KMB_OK && count == 3);
  kmb_query_result_free(r);
  CHECK(kmb_client_query_at_timestamp(client, sql, NULL, 0, appended.timestamp_ns, &r) == KMB_OK);
  CHECK(kmb_query_result_get_i64(r, 0, 0, &count) == KMB_OK && count == 4);
  kmb_query_result_free(r);

  CHECK(kmb_client_query(client, "SELEC", NULL, 0, &r) == KMB_ERR_QUERY_SYNTAX);
  CHECK(kmb_client_query(client, "DELETE FROM query_test", NULL, 0, &r) != KMB_OK);
  EXPECT(KMB_ERR_QUERY_SYNTAX, kmb_query(client, NULL, 0, NULL, 0, 0, 0, NULL, &r, DETAIL));
  OK(kmb_client_close(client, CLOSE_TIMEOUT_MS, DETAIL));
}

/* A cursor gives its columns first and then every row, and can be closed before its end. */
void test_cursor(const Backend *backend) {
  KmbClient *client = client_for(backend);
  uint64_t stream_id = stream_for(client, "cursor_test");
  for (int i = 0; i < 10; i++) append_some(client, stream_id, 1000);
  KmbCursor *cursor = NULL;
  KmbQueryResult *batch = NULL;
  const char *sql = "SELECT id, data FROM cursor_test ORDER BY id";
  OK(kmb_query_cursor(client, sql, strlen(sql), NULL, 0, KMB_AT_NOW, 0, NULL, &cursor, DETAIL));
  OK(kmb_cursor_schema(cursor, &batch, DETAIL));
  const char *name = NULL;
  size_t len = 0;
  OK(kmb_query_result_column_name(batch, 1, &name, &len, DETAIL));
  CHECK(batch->row_count == 0 && batch->column_count == 2 && strcmp(name, "data") == 0);
  kmb_query_result_free(batch);
  int64_t rows = 0;
  for (;;) {
    if (!OK(kmb_cursor_next(cursor, &batch, DETAIL)) || batch == NULL) break;
    int64_t first = -1;
    CHECK(kmb_query_result_get_i64(batch, 0, 0, &first) == KMB_OK && first == rows);
    rows += (int64_t)batch->row_count;
    kmb_query_result_free(batch);
  }
  CHECK(rows == 10000);
  OK(kmb_cursor_next(cursor, &batch, DETAIL));
  CHECK(batch == NULL);
  OK(kmb_cursor_close(cursor, DETAIL));
  OK(kmb_cursor_close(cursor, DETAIL));
  NAMES(KMB_ERR_CLOSED, "cursor", kmb_cursor_next(cursor, &batch, DETAIL));
  NAMES(KMB_ERR_CLOSED, "cursor", kmb_cursor_schema(cursor, &batch, DETAIL));

  OK(kmb_query_cursor(client, sql, strlen(sql), NULL, 0, KMB_AT_NOW, 0, NULL, &cursor, DETAIL));
  OK(kmb_cursor_next(cursor, &batch, DETAIL));
  CHECK(batch != NULL && batch->row_count > 0);
  OK(kmb_cursor_close(cursor, DETAIL));
  /* The batch outlives the cursor. */
  CHECK(kmb_query_result_get_i64(batch, 0, 0, &rows) == KMB_OK && rows == 0);
  kmb_query_result_free(batch);
  OK(kmb_client_close(client, CLOSE_TIMEOUT_MS, DETAIL));
}
