/* The scenario driver for the C ABI. test-fixtures/README.md describes its protocol. */
#include "kimberlite-ffi.h"
#include "scenario_generated_admin.h"
#include "scenario_reading.h"

#define CLOSE_TIMEOUT_MS 60000
#define NS_IN_SECOND 1000000000

static KmbClient *clients[MAX_HANDLES];

static KmbError set_options(KmbOptions *options, const cJSON *a) {
  const cJSON *item;
  cJSON_ArrayForEach(item, argument(a, "addresses")) {
    TRY(kmb_options_add_address(options, item->valuestring, strlen(item->valuestring), &detail));
  }
  cJSON_ArrayForEach(item, argument(a, "options")) {
    const char *name = item->string, *value = item->valuestring;
    if (cJSON_IsBool(item)) value = cJSON_IsTrue(item) ? "true" : "false";
    TRY(value != NULL
            ? kmb_options_set_string(options, name, strlen(name), value, strlen(value), &detail)
            : kmb_options_set_u64(options, name, strlen(name), number_of(item), &detail));
  }
  TRY(kmb_options_set_tenant(options, number(a, "tenant"), &detail));
  return kmb_options_set_auth_token(options, TEXT(a, "token"), &detail);
}

static KmbError op_connect(const cJSON *a, cJSON *result) {
  (void)result;
  KmbOptions *options = NULL;
  TRY(kmb_options_new(&options, &detail));
  KmbError error = set_options(options, a);
  if (error == KMB_OK) error = kmb_connect(options, &clients[number(a, "handle")], &detail);
  kmb_options_free(options);
  return error;
}

static KmbError op_acting_for(const cJSON *a, cJSON *result) {
  (void)result;
  KmbClient **acting = &clients[number(a, "handle")];
  return kmb_client_acting_for(client, TEXT(a, "user"), TEXT(a, "purpose"), acting, &detail);
}

static KmbError op_close_client(const cJSON *a, cJSON *result) {
  (void)a, (void)result;
  return kmb_client_close(client, CLOSE_TIMEOUT_MS, &detail);
}

static KmbError op_create_stream(const cJSON *a, cJSON *result) {
  uint64_t id = 0;
  TRY(kmb_stream_create(client, TEXT(a, "name"), (uint8_t)number(a, "data_class"),
                        flag(a, "exact_name", KMB_CREATE_EXACT_NAME), &call, &id, &detail));
  put_number(result, id);
  return KMB_OK;
}

/* Sets the option stream_names if a part of the write has a name. */
static void add_stream_names(const cJSON *a, KmbAppendOptions *options) {
  const char *const lists[] = {"appends", "unchanged", "conditions"};
  const size_t count = length(a, lists[0]) + length(a, lists[1]) + length(a, lists[2]);
  const size_t size = count * (KMB_LIMIT_STREAM_NAME_BYTES + 2) + 1;
  char *lines = scratch(size, 1);
  size_t used = 0;
  for (size_t i = 0; i < 3; i++) {
    const cJSON *part;
    cJSON_ArrayForEach(part, argument(a, lists[i])) {
      const char *mark = argument(part, "stream_name") == NULL ? "" : "=";
      const char *name = text(part, "stream_name");
      used += (size_t)snprintf(lines + used, size - used, "%s%s\n", mark, name);
      REQUIRE(used < size);
    }
  }
  options->stream_names = lines;
  options->stream_names_len = used == count ? 0 : used;
}

static KmbAppendOptions append_options(const cJSON *a, const Packed *events) {
  KmbSubjectCondition *conditions = scratch(length(a, "conditions"), sizeof *conditions);
  size_t count = 0;
  const cJSON *c;
  cJSON_ArrayForEach(c, argument(a, "conditions")) {
    conditions[count++] =
        (KmbSubjectCondition){number(c, "stream"), number(c, "offset"), TEXT(c, "subject")};
  }
  KmbAppendOptions options = {.size = sizeof(KmbAppendOptions),
                              .flags = flag(a, "expected_offset", KMB_APPEND_EXPECT_OFFSET) |
                                       flag(a, "producer_id", KMB_APPEND_WITH_KEY) |
                                       KMB_APPEND_REPORT_REPEAT,
                              .expected_offset = number(a, "expected_offset"),
                              .key_producer_id = number(a, "producer_id"),
                              .key_sequence = number(a, "sequence"),
                              .conditions = conditions,
                              .condition_count = count,
                              .attributes = events->attributes};
  if (argument(a, "stream_name") != NULL) options.stream_name = text(a, "stream_name");
  options.stream_name_len = strlen(text(a, "stream_name"));
  add_append_options(a, &options);
  add_stream_names(a, &options);
  return options;
}

static KmbError op_append(const cJSON *a, cJSON *result) {
  Packed p = packed_events(a);
  KmbAppendOptions options = append_options(a, &p);
  KmbAppended done;
  TRY(kmb_stream_append(client, number(a, "stream"), p.data, p.data_len, p.lens, p.count, &options,
                        &call, &done, &detail));
  put_number(result, done.first_offset);
  put_number(result, done.count);
  put_number(result, done.timestamp_ns);
  put_number(result, done.position);
  put_bool(result, done.reserved == KMB_REPEAT_YES);
  return KMB_OK;
}

static KmbStreamPart *add_parts(KmbStreamPart *next, const cJSON *list, const char *offset) {
  const cJSON *part;
  cJSON_ArrayForEach(part, list) {
    next->stream_id = number(part, "stream");
    next->offset = argument(part, offset) == NULL ? KMB_ANY_OFFSET : number(part, offset);
    next++->count = count_events(part);
  }
  return next;
}

static KmbError op_transact(const cJSON *a, cJSON *result) {
  size_t appends = length(a, "appends"), unchanged = length(a, "unchanged");
  KmbStreamPart *parts = scratch(appends + unchanged, sizeof *parts);
  KmbStreamPart *rest = add_parts(parts, argument(a, "appends"), "expected_offset");
  add_parts(rest, argument(a, "unchanged"), "offset");
  Packed p = packed_events(argument(a, "appends")->child);
  KmbAppendOptions options = append_options(a, &p);
  KmbTransacted *done = NULL;
  TRY(kmb_transact_with(client, parts, appends, unchanged, p.data, p.data_len, p.lens, &options,
                        &call, &done, &detail));
  cJSON *first_offsets = put_list(result);
  for (size_t i = 0; i < done->count; i++) put_number(first_offsets, done->first_offsets[i]);
  put_bool(result, kmb_transacted_repeat(done) == KMB_REPEAT_YES);
  put_number(result, done->timestamp_ns);
  put_number(result, done->position);
  kmb_transacted_free(done);
  return KMB_OK;
}

static KmbError op_from_cloud_events(const cJSON *a, cJSON *result) {
  KmbPage *page = NULL;
  TRY(kmb_from_cloud_events(TEXT(a, "json"), &page, &detail));
  cJSON *events = put_list(result);
  for (size_t i = 0; i < page->count; i++) put_contents(events, page, i);
  kmb_page_free(page);
  return KMB_OK;
}

static KmbError put_cloud_event(cJSON *list, const KmbPage *page, size_t i, const cJSON *a) {
  KmbPage *line = NULL;
  Packed p = packed_for(1);
  pack(&p, data_of(page, i));
  for (size_t n = 0; n < ATTRIBUTES; n++) {
    p.attributes |= 1u << attributes[n].number;
    pack(&p, attribute_of(page, i, attributes[n].number));
  }
  TRY(kmb_to_cloud_events_at(p.data, p.data_len, p.lens, 1, p.attributes, page->first_offset + i,
                             page->timestamps[i], TEXT(a, "source"), &line, &detail));
  put_text(list, data_of(line, 0));
  kmb_page_free(line);
  return KMB_OK;
}

static KmbError op_to_cloud_events(const cJSON *a, cJSON *result) {
  KmbPage *page = NULL;
  TRY(kmb_stream_read(client, number(a, "stream"),
                      &(KmbReadOptions){.size = sizeof(KmbReadOptions), .max_events = 1000}, &call,
                      &page, &detail));
  cJSON *list = put_list(result);
  KmbError error = KMB_OK;
  for (size_t i = 0; i < page->count && error == KMB_OK; i++) {
    error = put_cloud_event(list, page, i, a);
  }
  kmb_page_free(page);
  return error;
}

static KmbQueryParam parameter(const cJSON *value) {
  KmbQueryParam param = {.type = KMB_PARAM_NULL};
  if (cJSON_IsBool(value)) {
    param = (KmbQueryParam){.type = KMB_PARAM_BOOL, .value.boolean = cJSON_IsTrue(value) != 0};
  } else if (cJSON_IsString(value)) {
    param = (KmbQueryParam){.type = KMB_PARAM_STRING, .value.str = value->valuestring};
  } else if (argument(value, "float") != NULL) {
    param = (KmbQueryParam){.type = KMB_PARAM_FLOAT64, .value.f64 = atof(text(value, "float"))};
  } else if (argument(value, "hex") != NULL) {
    param = (KmbQueryParam){.type = KMB_PARAM_BYTES, .value.bytes = bytes_of(value)};
  } else if (!cJSON_IsNull(value)) {
    param = (KmbQueryParam){.type = KMB_PARAM_INT64, .value.i64 = (int64_t)number_of(value)};
  }
  return param;
}

static void put_cell(cJSON *list, const KmbQueryResult *rows, size_t row, size_t column) {
  KmbQueryParam cell = {.type = KMB_PARAM_NULL};
  KmbParamType type = KMB_PARAM_NULL;
  KmbBytes *bytes = &cell.value.bytes;
  char digits[32];
  bool truth = false;
  kmb_query_result_get_type(rows, row, column, &type, NULL);
  if (type == KMB_PARAM_INT64) {
    kmb_query_result_get_i64(rows, row, column, &cell.value.i64);
    put_signed(list, cell.value.i64);
  } else if (type == KMB_PARAM_FLOAT64) {
    kmb_query_result_get_f64(rows, row, column, &cell.value.f64, NULL);
    snprintf(digits, sizeof digits, "%.17g", cell.value.f64);
    cJSON_AddStringToObject(put(list, cJSON_CreateObject()), "float", digits);
  } else if (type == KMB_PARAM_BOOL) {
    kmb_query_result_get_bool(rows, row, column, &truth, NULL);
    put_bool(list, truth);
  } else if (type == KMB_PARAM_STRING) {
    kmb_query_result_get_string(rows, row, column, &cell.value.str);
    put_string(list, cell.value.str);
  } else if (type == KMB_PARAM_BYTES) {
    kmb_query_result_get_bytes(rows, row, column, &bytes->data, &bytes->len, NULL);
    put_hex(list, *bytes);
  } else {
    put(list, cJSON_CreateNull());
  }
}

static void put_rows(cJSON *result, const KmbQueryResult *rows, bool with_times) {
  cJSON *values = put_list(result), *columns = put_list(result);
  uint64_t position = 0;
  kmb_query_result_position(rows, &position, NULL);
  put_number(result, position);
  cJSON *times = put_list(result);
  for (size_t row = 0; row < rows->row_count; row++) {
    cJSON *cells = put_list(values);
    for (size_t i = 0; i < rows->column_count; i++) put_cell(cells, rows, row, i);
    if (!with_times) continue;
    int64_t seconds = 0;
    kmb_query_result_get_i64(rows, row, 0, &seconds);
    put_signed(times, seconds * NS_IN_SECOND);
  }
  for (size_t i = 0; i < rows->column_count; i++) {
    const char *name = "";
    size_t len = 0;
    kmb_query_result_column_name(rows, i, &name, &len, NULL);
    put_string(columns, name);
  }
}

static KmbError op_query(const cJSON *a, cJSON *result) {
  KmbQueryParam *params = scratch(length(a, "params") + length(a, "times"), sizeof *params);
  size_t count = 0;
  const cJSON *item;
  cJSON_ArrayForEach(item, argument(a, "params")) params[count++] = parameter(item);
  cJSON_ArrayForEach(item, argument(a, "times")) {
    /* The column timestamp counts seconds, and so does what is compared with it. */
    params[count] = parameter(item);
    params[count++].value.i64 /= NS_IN_SECOND;
  }
  const cJSON *position = argument(a, "at_position"), *time = argument(a, "at_timestamp_ns");
  uint8_t kind = position != NULL ? KMB_AT_POSITION : time != NULL ? KMB_AT_TIMESTAMP : KMB_AT_NOW;
  uint64_t at = number_of(position != NULL ? position : time);
  KmbQueryResult *rows = NULL;
  TRY(kmb_query(client, TEXT(a, "sql"), params, count, kind, at, &call, &rows, &detail));
  put_rows(result, rows, length(a, "times") > 0);
  kmb_query_result_free(rows);
  return KMB_OK;
}

static KmbError verify(bool locally, const cJSON *a, cJSON *result) {
  if (argument(a, "stream_name") != NULL) {
    return call_admin(locally ? "verify_locally" : "verify", a, result);
  }
  KmbVerification found;
  uint64_t stream = number(a, "stream");
  TRY((locally ? kmb_verify_locally : kmb_verify)(client, stream, &call, &found, &detail));
  put_bool(result, found.valid);
  put_number(result, found.count);
  put_hex(result, (KmbBytes){found.head, sizeof found.head});
  return KMB_OK;
}

static KmbError op_verify(const cJSON *a, cJSON *result) { return verify(false, a, result); }

static KmbError op_verify_locally(const cJSON *a, cJSON *result) { return verify(true, a, result); }

static KmbError op_list_streams(const cJSON *a, cJSON *result) {
  (void)a;
  KmbStreamList *list = NULL;
  TRY(kmb_list_streams(client, &call, &list, &detail));
  put_number(result, list->count);
  cJSON *names = put_list(result), *next_offsets = put_list(result);
  cJSON *data_bytes = put_list(result), *heads = put_list(result);
  for (size_t i = 0; i < list->count; i++) {
    const KmbStreamInfo *info = &list->streams[i];
    put_string(names, info->name);
    put_number(next_offsets, info->next_offset);
    put_number(data_bytes, info->data_bytes);
    put_hex(heads, (KmbBytes){info->head, sizeof info->head});
  }
  kmb_stream_list_free(list);
  return KMB_OK;
}

static KmbError op_stream_info(const cJSON *a, cJSON *result) {
  KmbStreamList *list = NULL;
  TRY(argument(a, "name") != NULL
          ? kmb_stream_by_name(client, TEXT(a, "name"), &call, &list, &detail)
          : kmb_stream_info(client, number(a, "stream"), &call, &list, &detail));
  const KmbStreamInfo *info = &list->streams[0];
  put_number(result, info->stream_id);
  put_string(result, info->name);
  put_number(result, info->data_class);
  put_number(result, info->next_offset);
  put_number(result, info->data_bytes);
  put_number(result, info->created_ns);
  put_number(result, info->last_timestamp_ns);
  put_hex(result, (KmbBytes){info->head, sizeof info->head});
  kmb_stream_list_free(list);
  return KMB_OK;
}

static KmbError op_open_producer(const cJSON *a, cJSON *result) {
  (void)a;
  uint64_t producer_id = 0;
  TRY(kmb_open_producer(client, &call, &producer_id, &detail));
  put_number(result, producer_id);
  return KMB_OK;
}

static KmbError op_list_readers(const cJSON *a, cJSON *result) {
  (void)a;
  KmbReaderList *list = NULL;
  TRY(kmb_list_readers(client, &call, &list, &detail));
  cJSON *names = put_list(result), *active = put_list(result), *lag_events = put_list(result);
  for (size_t i = 0; i < list->count; i++) {
    put_string(names, list->readers[i].name);
    put_bool(active, list->readers[i].is_active != 0);
    put_number(lag_events, list->readers[i].lag_events);
  }
  kmb_reader_list_free(list);
  return KMB_OK;
}

static KmbError op_delete_reader(const cJSON *a, cJSON *result) {
  (void)result;
  return kmb_delete_reader(client, TEXT(a, "name"), &call, &detail);
}

static KmbError op_create_tenant(const cJSON *a, cJSON *result) {
  bool created = false;
  TRY(kmb_create_tenant(client, number(a, "tenant"), &call, &created, &detail));
  put_bool(result, created);
  return KMB_OK;
}

static KmbError op_delete_tenant(const cJSON *a, cJSON *result) {
  (void)result;
  return kmb_delete_tenant(client, number(a, "tenant"), &call, &detail);
}

static KmbError op_list_tenants(const cJSON *a, cJSON *result) {
  (void)a;
  KmbTenantList *list = NULL;
  TRY(kmb_list_tenants(client, &call, &list, &detail));
  cJSON *tenants = put_list(result);
  for (size_t i = 0; i < list->count; i++) put_number(tenants, list->tenant_ids[i]);
  kmb_tenant_list_free(list);
  return KMB_OK;
}

#define OP(name) {#name, op_##name}

/* Each function appends the fields of its result to a list. */
static const struct {
  const char *name;
  KmbError (*run)(const cJSON *arguments, cJSON *result);
} operations[] = {
    OP(connect), OP(acting_for), OP(close_client), OP(create_stream), OP(append), OP(transact),
    OP(read), OP(read_all), OP(subscribe), {"follow", op_subscribe}, {"reader", op_subscribe},
    OP(next_page), OP(take), OP(place), OP(commit), OP(close_subscription), OP(consume),
    OP(from_cloud_events), OP(to_cloud_events), OP(query), OP(verify), OP(verify_locally),
    OP(list_streams), OP(stream_info), OP(open_producer), OP(list_readers), OP(delete_reader),
    OP(create_tenant), OP(delete_tenant), OP(list_tenants),
};

static KmbError dispatch(const char *op, const cJSON *a, cJSON *result) {
  REQUIRE(number(a, "handle") < MAX_HANDLES);
  client = clients[number(a, "client")];
  call = (KmbCallOptions){.timeout_ms = number(a, "timeout_ms"),
                          .min_position = number(a, "min_position")};
  for (size_t i = 0; i < sizeof operations / sizeof operations[0]; i++) {
    if (strcmp(op, operations[i].name) == 0) return operations[i].run(a, result);
  }
  return call_admin(op, a, result);
}

int main(void) {
  char *line = NULL;
  for (size_t capacity = 0; getline(&line, &capacity, stdin) > 0; free_scratch()) {
    hide_nuls(line);
    cJSON *request = cJSON_Parse(line), *a = cJSON_DetachItemFromObject(request, "args");
    REQUIRE(a != NULL);
    cJSON *result = cJSON_CreateArray(), *failure = cJSON_CreateArray();
    KmbError error = dispatch(text(request, "op"), a, result);
    if (error != KMB_OK) {
      put_string(failure, kmb_error_name(error));
      put_string(failure, detail == NULL ? "" : detail->message);
      put_bool(failure, kmb_error_is_retryable(error));
      put_number(failure, kmb_detail_reason(detail));
      put_number(failure, kmb_detail_stream_id(detail));
    }
    char *fields = cJSON_PrintUnformatted(error == KMB_OK ? result : failure);
    printf("{\"%s\": %s}\n", error == KMB_OK ? "result" : "error", fields);
    fflush(stdout);
    free(fields);
    kmb_detail_free(detail);
    detail = NULL;
    cJSON *all[] = {request, a, result, failure};
    for (size_t i = 0; i < sizeof all / sizeof all[0]; i++) cJSON_Delete(all[i]);
  }
  free(line);
  return 0;
}
