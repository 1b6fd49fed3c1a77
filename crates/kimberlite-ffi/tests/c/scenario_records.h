/* Converts between the scenario driver's JSON and the records of administrative calls. */
#ifndef KIMBERLITE_SCENARIO_RECORDS_H
#define KIMBERLITE_SCENARIO_RECORDS_H

#include "scenario_values.h"

/* Appends a field's value to a list. */
typedef void Convert(cJSON *list, KmbField field);

static KmbField field_of(KmbField record, const char *name, size_t *used) {
  KmbField field;
  REQUIRE(kmb_record_get(record.data, record.data_len, name, &field, used, NULL) == KMB_OK);
  return field;
}

static KmbBytes bytes_in(KmbField field) {
  return (KmbBytes){(const uint8_t *)field.data, field.data_len};
}

static void convert_number(cJSON *list, KmbField field) { put_number(list, field.number); }

static void convert_bool(cJSON *list, KmbField field) { put_bool(list, field.number == 1); }

static void convert_bytes(cJSON *list, KmbField field) { put_hex(list, bytes_in(field)); }

static void convert_string(cJSON *list, KmbField field) { put_text(list, bytes_in(field)); }

static void convert_elements(cJSON *list, Convert *convert, KmbField elements) {
  for (size_t used; elements.data_len > 0; elements.data += used, elements.data_len -= used) {
    convert(list, field_of(elements, "", &used));
  }
}

/* Copies a record to scratch memory, and frees it. */
static KmbField adopt(KmbRecord *record) {
  char *data = memcpy(scratch(record->data_len, 1), record->data, record->data_len);
  KmbField field = {"", data, record->data_len, 0};
  kmb_record_free(record);
  return field;
}

static KmbField record_of(const KmbField *fields, size_t count) {
  KmbRecord *record = NULL;
  REQUIRE(kmb_record_new(fields, count, &record, NULL) == KMB_OK);
  return adopt(record);
}

static KmbField argument_field(const cJSON *value) {
  const char *string = cJSON_GetStringValue(value);
  if (string != NULL) return (KmbField){"", string, strlen(string), 0};
  if (!cJSON_IsArray(value)) return (KmbField){"", NULL, 0, number_of(value)};
  KmbField *elements = scratch((size_t)cJSON_GetArraySize(value), sizeof *elements);
  size_t count = 0;
  const cJSON *item;
  cJSON_ArrayForEach(item, value) elements[count++] = argument_field(item);
  return record_of(elements, count);
}

/* `names` has each parameter's name in the record and then in the arguments, and ends with NULL. */
static KmbError invoke(uint32_t which, bool is_offline, const char *const *names, const cJSON *a,
                       KmbField *result) {
  KmbField *fields = scratch((size_t)cJSON_GetArraySize(a), sizeof *fields);
  size_t count = 0;
  for (; *names != NULL; names += 2) {
    if (argument(a, names[1]) == NULL) continue;
    fields[count] = argument_field(argument(a, names[1]));
    fields[count++].name = names[0];
  }
  KmbBytes in = bytes_in(record_of(fields, count));
  KmbRecord *out = NULL;
  TRY(is_offline ? kmb_invoke_offline(which, in.data, in.len, &out, &detail)
                 : kmb_invoke(client, which, in.data, in.len, &call, &out, &detail));
  *result = adopt(out);
  return KMB_OK;
}

#endif
