/*
 * Runs the shared scenarios through the C ABI. test-fixtures/README.md describes the language and
 * what a runner does.
 *
 *   scenarios FILE.json
 */
#include "kimberlite-ffi.h"
#include "scenario_generated_admin.h"
#include "scenario_events.h"
#include "scenario_following.h"
#include "scenario_reading.h"
#include "scenario_state.h"
#include "scenario_workers.h"
#include "scenario_values.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define NS_IN_SECOND 1000000000
#define BACKENDS 8

/* --- Operations: each fills the result and returns the number of its call --------------------- */

static KmbError op_connect(const cJSON *a, cJSON *result) {
  (void)result;
  KmbOptions *options = NULL;
  KmbClient *client = NULL;
  const char *token = text(a, "token", ""), *name = text(a, "client", "main");
  KmbError error = kmb_options_new(&options, &detail);
  const cJSON *item;
  cJSON_ArrayForEach(item, argument(a, "addresses")) {
    const char *address = cJSON_IsString(item) ? item->valuestring : "";
    if (error == KMB_OK) error = kmb_options_add_address(options, address, strlen(address), &detail);
  }
  cJSON_ArrayForEach(item, argument(a, "options")) {
    if (error != KMB_OK) break;
    error = cJSON_IsString(item)
                ? kmb_options_set_string(options, item->string, strlen(item->string),
                                         item->valuestring, strlen(item->valuestring), &detail)
                : kmb_options_set_u64(options, item->string, strlen(item->string), number_of(item),
                                      &detail);
  }
  if (error == KMB_OK) error = kmb_options_set_tenant(options, number(a, "tenant", 1), &detail);
  if (error == KMB_OK) error = kmb_options_set_auth_token(options, token, strlen(token), &detail);
  if (error == KMB_OK) error = kmb_connect(options, &client, &detail);
  kmb_options_free(options);
  if (error == KMB_OK) keep_client(name, client);
  return error;
}

static KmbError op_acting_for(const cJSON *a, cJSON *result) {
  (void)result;
  const char *user = text(a, "user", ""), *purpose = text(a, "purpose", "");
  KmbClient *client = NULL;
  KmbError error = kmb_client_acting_for(client_of(a), user, strlen(user), purpose, strlen(purpose),
                                         &client, &detail);
  if (error == KMB_OK) keep_client(text(a, "as", ""), client);
  return error;
}

static KmbError op_close(const cJSON *a, cJSON *result) {
  (void)result;
  if (argument(a, "subscription") == NULL) {
    return kmb_client_close(client_of(a), CLOSE_TIMEOUT_MS, &detail);
  }
  return kmb_subscription_close(subscription_of(a), &detail);
}

static KmbError op_create_stream(const cJSON *a, cJSON *result) {
  const char *name = text(a, "name", "");
  uint64_t id = 0;
  KmbCallOptions call = call_of(a);
  KmbError error =
      kmb_stream_create(client_of(a), name, strlen(name), class_of(argument(a, "data_class")),
                        flag(a, "exact_name", KMB_CREATE_EXACT_NAME), &call, &id, &detail);
  if (error == KMB_OK) {
    cJSON_AddItemToObject(result, "stream_id", integer(id));
    cJSON_DeleteItemFromObjectCaseSensitive(streams, name);
    cJSON_AddItemToObject(streams, name, integer(id));
  }
  return error;
}

/* The conditions are valid until the next call. */
static KmbAppendOptions append_options(const cJSON *a, uint32_t attributes) {
  static KmbSubjectCondition conditions[OPEN];
  const cJSON *subject;
  int count = 0;
  cJSON_ArrayForEach(subject, argument(a, "condition_subjects")) {
    if (count == OPEN || !cJSON_IsString(subject)) {
      fail("condition_subjects is invalid");
      break;
    }
    conditions[count] = (KmbSubjectCondition){
        stream_id_of(cJSON_GetArrayItem(argument(a, "condition_streams"), count)),
        number_of(cJSON_GetArrayItem(argument(a, "condition_offsets"), count)),
        subject->valuestring, strlen(subject->valuestring)};
    count++;
  }
  KmbAppendOptions options = {.size = sizeof(KmbAppendOptions),
                              .flags = flag(a, "expected_offset", KMB_APPEND_EXPECT_OFFSET) |
                                       flag(a, "producer_id", KMB_APPEND_WITH_KEY) |
                                       KMB_APPEND_REPORT_REPEAT,
                              .expected_offset = number(a, "expected_offset", 0),
                              .key_producer_id = number(a, "producer_id", 0),
                              .key_sequence = number(a, "sequence", 0),
                              .conditions = conditions,
                              .condition_count = (size_t)count,
                              .attributes = attributes};
  add_append_options(a, &options);
  return options;
}

static KmbError op_append(const cJSON *a, cJSON *result) {
  Packed p = packed_arguments(a);
  KmbAppended appended;
  KmbCallOptions call = call_of(a);
  KmbAppendOptions options = append_options(a, p.attributes);
  uint64_t stream = 0;
  if (argument(a, "create_stream") != NULL && cJSON_IsString(argument(a, "stream"))) {
    options.stream_name = text(a, "stream", "");
    options.stream_name_len = strlen(options.stream_name);
  } else {
    stream = stream_of(a);
  }
  KmbError error = kmb_stream_append(client_of(a), stream, p.data, p.data_len, p.lens, p.count,
                                     &options, &call, &appended, &detail);
  free_packed(p);
  if (error == KMB_OK) {
    cJSON_AddItemToObject(result, "first_offset", integer(appended.first_offset));
    cJSON_AddItemToObject(result, "count", integer(appended.count));
    cJSON_AddItemToObject(result, "timestamp_ns", integer(appended.timestamp_ns));
    cJSON_AddItemToObject(result, "position", integer(appended.position));
    cJSON_AddBoolToObject(result, "repeated", appended.reserved == KMB_REPEAT_YES);
  }
  return error;
}

/* Writes a part for each stream of a list, and returns how many there are. */
static size_t put_parts(KmbStreamPart *parts, const cJSON *ids, const cJSON *offsets,
                        const cJSON *counts) {
  int size = cJSON_GetArraySize(ids);
  for (int i = 0; i < size; i++) {
    const cJSON *offset = cJSON_GetArrayItem(offsets, i);
    parts[i].stream_id = stream_id_of(cJSON_GetArrayItem(ids, i));
    parts[i].offset = offset == NULL || cJSON_IsNull(offset) ? KMB_ANY_OFFSET : number_of(offset);
    parts[i].count = counts == NULL ? 0 : number_of(cJSON_GetArrayItem(counts, i));
  }
  return (size_t)size;
}

static KmbError op_transact(const cJSON *a, cJSON *result) {
  const cJSON *appended = argument(a, "streams"), *others = argument(a, "unchanged_streams");
  KmbStreamPart *parts =
      take((size_t)(cJSON_GetArraySize(appended) + cJSON_GetArraySize(others)), sizeof *parts);
  size_t appends = put_parts(parts, appended, argument(a, "offsets"), argument(a, "counts"));
  size_t unchanged = put_parts(parts + appends, others, argument(a, "unchanged_offsets"), NULL);
  Packed p = packed_arguments(a);
  KmbTransacted *done = NULL;
  KmbCallOptions call = call_of(a);
  KmbAppendOptions options = append_options(a, p.attributes);
  KmbError error = kmb_transact_with(client_of(a), parts, appends, unchanged, p.data, p.data_len,
                                     p.lens, &options, &call, &done, &detail);
  free_packed(p);
  free(parts);
  if (error != KMB_OK) return error;
  cJSON *first_offsets = cJSON_AddArrayToObject(result, "first_offsets");
  for (size_t i = 0; i < done->count; i++) {
    cJSON_AddItemToArray(first_offsets, integer(done->first_offsets[i]));
  }
  cJSON_AddItemToObject(result, "timestamp_ns", integer(done->timestamp_ns));
  cJSON_AddItemToObject(result, "position", integer(done->position));
  cJSON_AddBoolToObject(result, "repeated", kmb_transacted_repeat(done) == KMB_REPEAT_YES);
  kmb_transacted_free(done);
  return error;
}

static KmbError op_open_producer(const cJSON *a, cJSON *result) {
  uint64_t producer_id = 0;
  KmbCallOptions call = call_of(a);
  KmbError error = kmb_open_producer(client_of(a), &call, &producer_id, &detail);
  if (error == KMB_OK) cJSON_AddItemToObject(result, "producer_id", integer(producer_id));
  return error;
}

static KmbError op_from_cloud_events(const cJSON *a, cJSON *result) {
  const char *json = text(a, "json", "");
  KmbPage *page = NULL;
  KmbError error = kmb_from_cloud_events(json, strlen(json), &page, &detail);
  if (error != KMB_OK) return error;
  Events events = no_events();
  add_page(&events, page);
  put_events(result, events, 0);
  return error;
}

static KmbError op_to_cloud_events(const cJSON *a, cJSON *result) {
  const char *source = text(a, "source", "");
  KmbPage *page = NULL, *lines = NULL;
  KmbCallOptions call = call_of(a);
  KmbError error = kmb_read_page(client_of(a), stream_of(a), 0, 1000, 0, &call, &page, &detail);
  if (error != KMB_OK) return error;
  Packed p = packed_page(page);
  if (p.count > 0) {
    error = kmb_to_cloud_events(p.data, p.data_len, p.lens, p.count, p.attributes,
                                page->first_offset, source, strlen(source), &lines, &detail);
  }
  cJSON *list = cJSON_AddArrayToObject(result, "lines");
  for (size_t i = 0; lines != NULL && i < lines->count; i++) {
    cJSON_AddItemToArray(list, json_text(data_of(lines, i)));
  }
  kmb_page_free(lines);
  kmb_page_free(page);
  free_packed(p);
  return error;
}

static KmbQueryParam parameter(const cJSON *value, uint8_t **owned) {
  KmbQueryParam param;
  Integer number = 0;
  memset(&param, 0, sizeof param);
  param.type = KMB_PARAM_NULL;
  const cJSON *real = cJSON_GetObjectItemCaseSensitive(value, "float");
  if (as_integer(value, &number)) {
    if (number < INT64_MIN || number > INT64_MAX) fail("%s is beyond 64 bits", shown(value));
    param.type = KMB_PARAM_INT64;
    param.value.i64 = (int64_t)number;
  } else if (cJSON_IsBool(value)) {
    param.type = KMB_PARAM_BOOL;
    param.value.boolean = cJSON_IsTrue(value) != 0;
  } else if (cJSON_IsString(value)) {
    param.type = KMB_PARAM_STRING;
    param.value.str = value->valuestring;
  } else if (cJSON_IsNumber(real)) {
    only(value, " float ");
    param.type = KMB_PARAM_FLOAT64;
    param.value.f64 = real->valuedouble;
  } else if (!cJSON_IsNull(value)) {
    param.type = KMB_PARAM_BYTES;
    *owned = bytes_of(value, &param.value.bytes.len);
    param.value.bytes.data = *owned;
  }
  return param;
}

static cJSON *cell(const KmbQueryResult *rows, size_t row, size_t column) {
  KmbParamType type = KMB_PARAM_NULL;
  int64_t integral = 0;
  double real = 0;
  bool truth = false;
  const char *string = "";
  const uint8_t *data = NULL;
  size_t len = 0;
  cJSON *object;
  kmb_query_result_get_type(rows, row, column, &type, NULL);
  switch (type) {
    case KMB_PARAM_INT64:
      kmb_query_result_get_i64(rows, row, column, &integral);
      return integer(integral);
    case KMB_PARAM_FLOAT64:
      kmb_query_result_get_f64(rows, row, column, &real, NULL);
      object = cJSON_CreateObject();
      cJSON_AddNumberToObject(object, "float", real);
      return object;
    case KMB_PARAM_BOOL:
      kmb_query_result_get_bool(rows, row, column, &truth, NULL);
      return cJSON_CreateBool(truth);
    case KMB_PARAM_STRING:
      kmb_query_result_get_string(rows, row, column, &string);
      return cJSON_CreateString(string);
    case KMB_PARAM_BYTES:
      kmb_query_result_get_bytes(rows, row, column, &data, &len, NULL);
      return hex(data, len);
    default:
      return cJSON_CreateNull();
  }
}

static void put_rows(cJSON *result, const KmbQueryResult *rows) {
  cJSON *values = cJSON_AddArrayToObject(result, "values");
  cJSON *columns = cJSON_AddArrayToObject(result, "columns");
  uint64_t position = 0;
  for (size_t row = 0; row < rows->row_count; row++) {
    cJSON *cells = cJSON_CreateArray();
    for (size_t i = 0; i < rows->column_count; i++) cJSON_AddItemToArray(cells, cell(rows, row, i));
    cJSON_AddItemToArray(values, cells);
  }
  for (size_t i = 0; i < rows->column_count; i++) {
    const char *name = "";
    size_t len = 0;
    kmb_query_result_column_name(rows, i, &name, &len, NULL);
    cJSON_AddItemToArray(columns, cJSON_CreateString(name));
  }
  kmb_query_result_position(rows, &position, NULL);
  cJSON_AddItemToObject(result, "rows", integer((Integer)rows->row_count));
  cJSON_AddItemToObject(result, "position", integer(position));
}

static void put_times(cJSON *result, const KmbQueryResult *rows) {
  cJSON *times = cJSON_AddArrayToObject(result, "times");
  for (size_t row = 0; row < rows->row_count; row++) {
    int64_t seconds = 0;
    kmb_query_result_get_i64(rows, row, 0, &seconds);
    cJSON *one = cJSON_CreateArray();
    cJSON_AddItemToArray(one, integer((Integer)seconds * NS_IN_SECOND));
    cJSON_AddItemToArray(times, one);
  }
}

static KmbError op_query(const cJSON *a, cJSON *result) {
  const cJSON *list = argument(a, "params"), *times = argument(a, "times"), *item;
  size_t count = (size_t)(cJSON_GetArraySize(list) + cJSON_GetArraySize(times)), index = 0;
  KmbQueryParam *params = take(count, sizeof *params);
  uint8_t **owned = take(count, sizeof *owned);
  cJSON_ArrayForEach(item, list) {
    params[index] = parameter(item, &owned[index]);
    index++;
  }
  cJSON_ArrayForEach(item, times) {
    /* The column timestamp counts seconds, and so does what is compared with it. */
    params[index].type = KMB_PARAM_INT64;
    params[index++].value.i64 = (int64_t)(number_of(item) / NS_IN_SECOND);
  }
  uint8_t at_kind = KMB_AT_NOW;
  uint64_t at = 0;
  if (argument(a, "at_position") != NULL) {
    at_kind = KMB_AT_POSITION;
    at = number(a, "at_position", 0);
  } else if (argument(a, "at_timestamp_ns") != NULL) {
    at_kind = KMB_AT_TIMESTAMP;
    at = number(a, "at_timestamp_ns", 0);
  }
  const char *sql = text(a, "sql", "");
  KmbQueryResult *rows = NULL;
  KmbCallOptions call = call_of(a);
  KmbError error = kmb_query(client_of(a), sql, strlen(sql), params, count, at_kind, at, &call,
                             &rows, &detail);
  for (size_t i = 0; i < count; i++) free(owned[i]);
  free(owned);
  free(params);
  if (error == KMB_OK) {
    put_rows(result, rows);
    if (times != NULL) put_times(result, rows);
    kmb_query_result_free(rows);
  }
  return error;
}

static KmbError verify(bool locally, const cJSON *a, cJSON *result) {
  KmbVerification found;
  KmbCallOptions call = call_of(a);
  KmbError error =
      (locally ? kmb_verify_locally : kmb_verify)(client_of(a), stream_of(a), &call, &found, &detail);
  if (error == KMB_OK) {
    cJSON_AddBoolToObject(result, "valid", found.valid);
    cJSON_AddItemToObject(result, "count", integer(found.count));
    cJSON_AddItemToObject(result, "head", hex(found.head, sizeof found.head));
  }
  return error;
}

static KmbError op_verify(const cJSON *a, cJSON *result) { return verify(false, a, result); }

static KmbError op_verify_locally(const cJSON *a, cJSON *result) { return verify(true, a, result); }

static KmbError op_list_streams(const cJSON *a, cJSON *result) {
  KmbStreamList *list = NULL;
  KmbCallOptions call = call_of(a);
  KmbError error = kmb_list_streams(client_of(a), &call, &list, &detail);
  if (error != KMB_OK) return error;
  cJSON_AddNumberToObject(result, "count", (double)list->count);
  cJSON *names = cJSON_AddArrayToObject(result, "names");
  cJSON *next_offsets = cJSON_AddArrayToObject(result, "next_offsets");
  cJSON *data_bytes = cJSON_AddArrayToObject(result, "data_bytes");
  cJSON *heads = cJSON_AddArrayToObject(result, "heads");
  for (size_t i = 0; i < list->count; i++) {
    const KmbStreamInfo *info = &list->streams[i];
    cJSON_AddItemToArray(names, cJSON_CreateString(info->name));
    cJSON_AddItemToArray(next_offsets, integer(info->next_offset));
    cJSON_AddItemToArray(data_bytes, integer(info->data_bytes));
    cJSON_AddItemToArray(heads, hex(info->head, sizeof info->head));
  }
  kmb_stream_list_free(list);
  return error;
}

static KmbError op_stream_info(const cJSON *a, cJSON *result) {
  const char *name = text(a, "name", NULL);
  KmbStreamList *list = NULL;
  KmbCallOptions call = call_of(a);
  KmbError error =
      name != NULL ? kmb_stream_by_name(client_of(a), name, strlen(name), &call, &list, &detail)
                   : kmb_stream_info(client_of(a), stream_of(a), &call, &list, &detail);
  if (error != KMB_OK) return error;
  const KmbStreamInfo *info = &list->streams[0];
  cJSON_AddItemToObject(result, "stream_id", integer(info->stream_id));
  cJSON_AddStringToObject(result, "name", info->name);
  cJSON_AddStringToObject(result, "data_class",
                          info->data_class < CLASSES ? classes[info->data_class] : "unknown");
  cJSON_AddItemToObject(result, "next_offset", integer(info->next_offset));
  cJSON_AddItemToObject(result, "data_bytes", integer(info->data_bytes));
  cJSON_AddItemToObject(result, "created_ns", integer(info->created_ns));
  cJSON_AddItemToObject(result, "last_timestamp_ns", integer(info->last_timestamp_ns));
  cJSON_AddItemToObject(result, "head", hex(info->head, sizeof info->head));
  kmb_stream_list_free(list);
  return error;
}

static KmbError op_create_tenant(const cJSON *a, cJSON *result) {
  bool created = false;
  KmbCallOptions call = call_of(a);
  KmbError error =
      kmb_create_tenant(client_of(a), number(a, "tenant", 0), &call, &created, &detail);
  if (error == KMB_OK) cJSON_AddBoolToObject(result, "created", created);
  return error;
}

static KmbError op_delete_tenant(const cJSON *a, cJSON *result) {
  (void)result;
  KmbCallOptions call = call_of(a);
  return kmb_delete_tenant(client_of(a), number(a, "tenant", 0), &call, &detail);
}

static KmbError op_list_tenants(const cJSON *a, cJSON *result) {
  KmbTenantList *list = NULL;
  KmbCallOptions call = call_of(a);
  KmbError error = kmb_list_tenants(client_of(a), &call, &list, &detail);
  if (error != KMB_OK) return error;
  cJSON *tenants = cJSON_AddArrayToObject(result, "tenants");
  for (size_t i = 0; i < list->count; i++) {
    cJSON_AddItemToArray(tenants, integer(list->tenant_ids[i]));
  }
  kmb_tenant_list_free(list);
  return error;
}

/* The operations and the arguments that each takes; all take client and timeout_ms. */
static const struct {
  const char *name;
  KmbError (*run)(const cJSON *arguments, cJSON *result);
  const char *arguments;
} operations[] = {
    {"connect", op_connect, " tenant token addresses options "},
    {"close", op_close, " subscription "},
    {"create_stream", op_create_stream, " name data_class exact_name "},
    {"append", op_append,
     " stream events types subjects event_ids times metadata expected_offset"
     " condition_subjects condition_offsets " APPEND_OPTION_KEYS},
    {"open_producer", op_open_producer, " "},
    {"append_with_key", op_append,
     " stream events types subjects event_ids times metadata expected_offset producer_id sequence"
     " condition_subjects condition_offsets " APPEND_OPTION_KEYS},
    {"read", op_read, " stream from_offset max_events max_bytes min_position " READ_OPTION_KEYS},
    {"read_all", op_read_all,
     " stream from_offset page_events with_types with_subjects " READ_OPTION_KEYS},
    {"subscribe", op_subscribe,
     " stream from_offset subscription with_types with_subjects " SUBSCRIBE_OPTION_KEYS},
    {"take", op_take, " subscription wanted "},
    {"next", op_next, " subscription wanted "},
    {"acting_for", op_acting_for, " user purpose as "},
    {"transact", op_transact,
     " streams counts offsets events types subjects unchanged_streams unchanged_offsets"
     " producer_id sequence event_ids"
     " condition_subjects condition_offsets condition_streams " APPEND_OPTION_KEYS},
    {"read_filtered", op_read_filtered,
     " stream from_offset max_events with_types with_subjects " READ_OPTION_KEYS},
    {"follow", op_follow,
     " subscription prefix data_classes with_types with_subjects from_position from_now"
     " from_stream from_offset " SUBSCRIBE_OPTION_KEYS},
    {"consume", op_consume,
     " name prefix wanted fail_offsets removals partitions max_attempts backoff_ms "
     "max_backoff_ms "},
    {"place", op_place, " subscription "},
    {"reader", op_reader,
     " name subscription prefix data_classes with_types with_subjects from_position "
     "from_now " SUBSCRIBE_OPTION_KEYS},
    {"commit", op_commit, " subscription event "},
    {"list_readers", op_list_readers, " "},
    {"delete_reader", op_delete_reader, " name "},
    {"from_cloud_events", op_from_cloud_events, " json "},
    {"to_cloud_events", op_to_cloud_events, " stream source "},
    {"query", op_query, " sql params times at_position at_timestamp_ns min_position "},
    {"verify", op_verify, " stream "},
    {"verify_locally", op_verify_locally, " stream "},
    {"list_streams", op_list_streams, " "},
    {"stream_info", op_stream_info, " stream name "},
    {"create_tenant", op_create_tenant, " tenant "},
    {"delete_tenant", op_delete_tenant, " tenant "},
    {"list_tenants", op_list_tenants, " "},
    ADMIN_OPERATIONS,
};

/* --- Steps ------------------------------------------------------------------------------------- */

/* The value with references replaced; the caller owns it. */
static cJSON *resolve(const cJSON *value) {
  if (cJSON_IsArray(value)) {
    cJSON *list = cJSON_CreateArray();
    const cJSON *item;
    cJSON_ArrayForEach(item, value) cJSON_AddItemToArray(list, resolve(item));
    return list;
  }
  if (cJSON_IsObject(value) && cJSON_GetObjectItemCaseSensitive(value, "times") != NULL) {
    size_t len = 0;
    uint8_t *bytes = bytes_of(value, &len);
    cJSON *whole = hex(bytes, len);
    free(bytes);
    return whole;
  }
  if (!cJSON_IsString(value) || value->valuestring[0] != '$') return cJSON_Duplicate(value, 1);
  const char *reference = value->valuestring + 1;
  size_t len = strcspn(reference, "+-");
  char name[128] = "";
  snprintf(name, sizeof name, "%.*s", (int)len, reference);
  const cJSON *found = cJSON_GetObjectItemCaseSensitive(saved, name);
  Integer base = 0, change = 0;
  if (found == NULL) {
    fail("nothing was saved as %s", name);
  } else if (reference[len] == 0) {
    return cJSON_Duplicate(found, 1);
  } else if (!as_integer(found, &base) || !parse_integer(reference + len, &change)) {
    fail("%s is not a number", value->valuestring);
  }
  return integer(base + change);
}

static int ends_with(const char *key, const char *end) {
  size_t len = strlen(key), end_len = strlen(end);
  return len > end_len && strcmp(key + len - end_len, end) == 0;
}

static int is_expectation(const char *key) {
  return strncmp(key, "expected_", 9) == 0 && strcmp(key, "expected_offset") != 0;
}

static int contains(const cJSON *part, const cJSON *actual) {
  if (cJSON_IsString(part) && cJSON_IsString(actual)) {
    return strstr(actual->valuestring, part->valuestring) != NULL;
  }
  const cJSON *item;
  if (cJSON_IsArray(actual)) {
    cJSON_ArrayForEach(item, actual) {
      if (same(part, item)) return 1;
    }
  }
  return 0;
}

static void compare(const cJSON *expected, const cJSON *result) {
  char field[128];
  int at_least = ends_with(expected->string, "_at_least");
  int part = ends_with(expected->string, "_contains");
  int len = (int)strlen(expected->string + 9) - (at_least || part ? 9 : 0);
  snprintf(field, sizeof field, "%.*s", len, expected->string + 9);
  const cJSON *actual = cJSON_GetObjectItemCaseSensitive(result, field);
  Integer wanted, found;
  int holds = 0;
  if (actual == NULL) {
    fail("%s: the result has no %s", expected->string, field);
    return;
  }
  if (at_least) {
    holds = as_integer(expected, &wanted) && as_integer(actual, &found) && found >= wanted;
  } else {
    holds = part ? contains(expected, actual) : same(expected, actual);
  }
  if (!holds) fail("%s is %s, but it is %s", expected->string, shown(expected), shown(actual));
}

/* Calls the operation and puts its error into the result. */
static void call_operation(const char *name, const cJSON *arguments, cJSON *result) {
  size_t index = 0, count = sizeof operations / sizeof operations[0];
  while (index < count && strcmp(operations[index].name, name) != 0) index++;
  if (index == count) {
    fail("there is no operation %s", name);
    return;
  }
  const cJSON *item;
  cJSON_ArrayForEach(item, arguments) {
    char word[130];
    snprintf(word, sizeof word, " %s ", item->string);
    int known = strstr(" client timeout_ms ", word) != NULL ||
                strstr(operations[index].arguments, word) != NULL;
    if (!known && !is_expectation(item->string) && strncmp(item->string, "save_", 5) != 0) {
      fail("%s takes no %s", name, item->string);
    }
  }
  if (failure[0] != 0) return;
  KmbError error = operations[index].run(arguments, result);
  if (error != KMB_OK) {
    cJSON_AddStringToObject(result, "error", kmb_error_name(error));
    cJSON_AddStringToObject(result, "error_detail", detail == NULL ? "" : detail->message);
    cJSON_AddBoolToObject(result, "error_retryable", kmb_error_is_retryable(error));
    cJSON_AddItemToObject(result, "error_reason", integer(kmb_detail_reason(detail)));
    cJSON_AddItemToObject(result, "error_stream_id", integer(kmb_detail_stream_id(detail)));
    kmb_detail_free(detail);
    detail = NULL;
  }
}

static void run_step(const cJSON *step, uint64_t *checks) {
  cJSON *arguments = cJSON_CreateObject(), *result = cJSON_CreateObject();
  const cJSON *item;
  cJSON_ArrayForEach(item, step) {
    int plain = strncmp(item->string, "save_", 5) == 0;
    cJSON_AddItemToObject(arguments, item->string, plain ? cJSON_Duplicate(item, 1) : resolve(item));
  }
  if (failure[0] == 0) call_operation(step->string, arguments, result);
  const cJSON *error = cJSON_GetObjectItemCaseSensitive(result, "error");
  const cJSON *expected = argument(arguments, "expected_error");
  if (error != NULL && expected == NULL) {
    fail("failed with %s: %s", error->valuestring, text(result, "error_detail", ""));
  } else if (failure[0] == 0 && error == NULL && expected != NULL) {
    *checks += 1;
    fail("succeeded; expected_error is %s", shown(expected));
  }
  cJSON_ArrayForEach(item, arguments) {
    if (failure[0] != 0) break;
    if (is_expectation(item->string)) {
      *checks += 1;
      compare(item, result);
    }
  }
  cJSON_ArrayForEach(item, arguments) {
    if (failure[0] != 0 || strncmp(item->string, "save_", 5) != 0) continue;
    const cJSON *value = cJSON_GetObjectItemCaseSensitive(result, item->string + 5);
    if (value == NULL || !cJSON_IsString(item)) {
      fail("there is no %s to save", item->string + 5);
      break;
    }
    cJSON_DeleteItemFromObjectCaseSensitive(saved, item->valuestring);
    cJSON_AddItemToObject(saved, item->valuestring, cJSON_Duplicate(value, 1));
  }
  cJSON_Delete(arguments);
  cJSON_Delete(result);
}

/* --- The whole file ---------------------------------------------------------------------------- */

typedef struct {
  char name[64];
  uint64_t executed, steps, checks, failed;
} BackendCounts;

static BackendCounts backends[BACKENDS];

static BackendCounts *counts_of(const char *name) {
  for (int i = 0; i < BACKENDS; i++) {
    if (backends[i].name[0] == 0) snprintf(backends[i].name, sizeof backends[i].name, "%s", name);
    if (strcmp(backends[i].name, name) == 0) return &backends[i];
  }
  fprintf(stderr, "more than %d backends\n", BACKENDS);
  exit(2);
}

static void run_scenario(const cJSON *scenario) {
  const char *name = text(scenario, "name", "unnamed");
  BackendCounts *counts = counts_of(text(scenario, "backend", "unknown"));
  uint64_t index = 0;
  const cJSON *step;
  streams = cJSON_CreateObject();
  saved = cJSON_CreateObject();
  last_events = cJSON_CreateObject();
  failure[0] = 0;
  counts->executed++;
  if (!only(scenario, " name backend steps ")) {
    counts->failed++;
    printf("FAIL %s %s: %s\n", counts->name, name, failure);
  }
  cJSON_ArrayForEach(step, argument(scenario, "steps")) {
    if (failure[0] != 0) break;
    index++;
    counts->steps++;
    if (step->child == NULL || step->child->next != NULL) {
      fail("not one operation");
    } else {
      run_step(step->child, &counts->checks);
    }
    if (failure[0] != 0) {
      counts->failed++;
      printf("FAIL %s %s: step %" PRIu64 " %s: %s\n", counts->name, name, index,
             step->child == NULL ? "nothing" : step->child->string, failure);
      break;
    }
  }
  forget(subscriptions, NULL, close_subscription);
  forget(clients, NULL, close_client);
  cJSON_Delete(streams);
  cJSON_Delete(saved);
  cJSON_Delete(last_events);
}

static char *contents(const char *path) {
  FILE *file = fopen(path, "rb");
  if (file == NULL) return NULL;
  size_t size = 0, room = 1 << 16;
  char *bytes = take(room, 1);
  size_t got;
  while ((got = fread(bytes + size, 1, room - size, file)) > 0) {
    size += got;
    if (size == room) {
      char *more = take(room *= 2, 1);
      memcpy(more, bytes, size);
      free(bytes);
      bytes = more;
    }
  }
  fclose(file);
  bytes[size] = 0;
  hide_nuls(bytes);
  return bytes;
}

int main(int argc, char **argv) {
  char *bytes = argc == 2 ? contents(argv[1]) : NULL;
  cJSON *file = bytes == NULL ? NULL : cJSON_Parse(bytes);
  const cJSON *scenario;
  uint64_t executed = 0, failed = 0;
  if (file == NULL) {
    fprintf(stderr, "usage: %s FILE.json, as `cargo xtask scenarios` writes it\n", argv[0]);
    return 2;
  }
  if (!cJSON_IsArray(argument(file, "scenarios")) || !only(file, " scenarios ")) {
    fprintf(stderr, "%s: %s\n", argv[1], failure[0] != 0 ? failure : "scenarios is not a list");
    return 2;
  }
  cJSON_ArrayForEach(scenario, argument(file, "scenarios")) run_scenario(scenario);
  for (int i = 0; i < BACKENDS && backends[i].name[0] != 0; i++) {
    const BackendCounts *counts = &backends[i];
    printf("scenarios %s: %" PRIu64 " executed, %" PRIu64 " steps, %" PRIu64 " checks, %" PRIu64
           " failed\n",
           counts->name, counts->executed, counts->steps, counts->checks, counts->failed);
    executed += counts->executed;
    failed += counts->failed;
  }
  kmb_shutdown(CLOSE_TIMEOUT_MS, NULL);
  cJSON_Delete(file);
  free(bytes);
  return executed > 0 && failed == 0 ? 0 : 1;
}
