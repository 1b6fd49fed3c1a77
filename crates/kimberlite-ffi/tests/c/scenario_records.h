/* Converts between the JSON of scenarios and the records of administrative calls. */
#ifndef KIMBERLITE_SCENARIO_RECORDS_H
#define KIMBERLITE_SCENARIO_RECORDS_H

#include "scenario_state.h"

#define MAX_PARAMETERS 32

typedef struct {
  const char *name;
  /* Its name in a scenario's step. */
  const char *step_key;
  bool is_stream;
} Parameter;

typedef struct {
  uint32_t number;
  bool is_offline;
  /* The last one has no name. */
  const Parameter *parameters;
  const char *const *result_names;
  cJSON *(*convert)(KmbField record);
} AdminCall;

static inline KmbField field_of(KmbField record, const char *name, size_t *used) {
  KmbField field = {name, "", 0, 0};
  if (kmb_record_get(record.data, record.data_len, name, &field, used, NULL) != KMB_OK) {
    fail("the result has no field \"%s\"", name);
  }
  return field;
}

static inline cJSON *json_of_number(KmbField field) { return integer(field.number); }

static inline cJSON *json_of_bool(KmbField field) { return cJSON_CreateBool(field.number == 1); }

static inline cJSON *json_of_bytes(KmbField field) {
  return hex((const uint8_t *)field.data, field.data_len);
}

static inline cJSON *json_of_string(KmbField field) {
  char *copy = memcpy(take(field.data_len, 1), field.data, field.data_len);
  cJSON *string = cJSON_CreateString(copy);
  free(copy);
  return string;
}

/* A string result, and its first line. */
static inline cJSON *json_of_lines(KmbField record) {
  KmbField value = field_of(record, "value", NULL);
  cJSON *fields = cJSON_CreateArray(), *whole = json_of_string(value);
  value.data_len = strcspn(whole->valuestring, "\n");
  cJSON_AddItemToArray(fields, whole);
  cJSON_AddItemToArray(fields, json_of_string(value));
  return fields;
}

static inline cJSON *json_of_list(cJSON *(*convert)(KmbField), KmbField list) {
  cJSON *elements = cJSON_CreateArray();
  while (list.data_len > 0) {
    size_t used = list.data_len;
    cJSON_AddItemToArray(elements, convert(field_of(list, "", &used)));
    list.data += used;
    list.data_len -= used;
  }
  return elements;
}

static KmbRecord *record_of(const KmbField *fields, size_t count) {
  KmbRecord *record = NULL;
  if (kmb_record_new(fields, count, &record, NULL) != KMB_OK) {
    fprintf(stderr, "cannot encode %zu fields\n", count);
    exit(2);
  }
  return record;
}

/* Converts an argument. A list is encoded in *list, which the caller frees. */
static KmbField argument_field(Parameter parameter, const cJSON *value, KmbRecord **list) {
  KmbField field = {parameter.name, NULL, 0, 0};
  if (parameter.is_stream) {
    field.number = stream_id_of(value);
  } else if (cJSON_IsString(value)) {
    field.data = value->valuestring;
    field.data_len = strlen(field.data);
  } else if (cJSON_IsArray(value)) {
    KmbField *elements = take((size_t)cJSON_GetArraySize(value), sizeof *elements);
    size_t count = 0;
    const cJSON *item;
    cJSON_ArrayForEach(item, value) elements[count++] = (KmbField){"", NULL, 0, number_of(item)};
    *list = record_of(elements, count);
    free(elements);
    field.data = (const char *)(*list)->data;
    field.data_len = (*list)->data_len;
  } else {
    field.number = cJSON_IsBool(value) ? (uint64_t)cJSON_IsTrue(value) : number_of(value);
  }
  return field;
}

static KmbError run_admin(const AdminCall *call, const cJSON *a, cJSON *result) {
  KmbField fields[MAX_PARAMETERS] = {{NULL, NULL, 0, 0}};
  KmbRecord *lists[MAX_PARAMETERS] = {NULL}, *out = NULL;
  size_t count = 0;
  for (const Parameter *parameter = call->parameters; parameter->name != NULL; parameter++) {
    const cJSON *value = argument(a, parameter->step_key);
    if (value == NULL) continue;
    fields[count] = argument_field(*parameter, value, &lists[count]);
    count++;
  }
  KmbRecord *in = record_of(fields, count);
  while (count > 0) kmb_record_free(lists[--count]);
  KmbCallOptions options = call_of(a);
  KmbError error =
      call->is_offline
          ? kmb_invoke_offline(call->number, in->data, in->data_len, &out, &detail)
          : kmb_invoke(client_of(a), call->number, in->data, in->data_len, &options, &out, &detail);
  kmb_record_free(in);
  if (error != KMB_OK) return error;
  cJSON *values = call->convert((KmbField){"", (const char *)out->data, out->data_len, 0});
  for (const char *const *name = call->result_names; values->child != NULL; name++) {
    cJSON_AddItemToObject(result, *name, cJSON_DetachItemFromArray(values, 0));
  }
  cJSON_Delete(values);
  kmb_record_free(out);
  return KMB_OK;
}

#endif
