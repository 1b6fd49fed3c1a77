/* The operations of a scenario that filter a stream or follow many. */
#ifndef KIMBERLITE_SCENARIO_FOLLOWING_H
#define KIMBERLITE_SCENARIO_FOLLOWING_H

#include "generated_options.h"
#include "scenario_events.h"
#include "scenario_state.h"

/* A step's filter, and the memory that it points to, which free_packed frees. */
typedef struct {
  KmbFilter raw;
  Packed texts;
} Filter;

static int has_filter(const cJSON *a) {
  return argument(a, "with_types") != NULL || argument(a, "with_subjects") != NULL;
}

static Filter filter_of(const cJSON *a) {
  const cJSON *types = argument(a, "with_types"), *subjects = argument(a, "with_subjects"), *item;
  const char *prefix = text(a, "prefix", "");
  KmbFilter raw = {.prefix_len = (uint32_t)strlen(prefix),
                   .type_count = (uint32_t)cJSON_GetArraySize(types),
                   .subject_count = (uint32_t)cJSON_GetArraySize(subjects)};
  Packed texts = packed_for(1 + raw.type_count + raw.subject_count);
  pack(&texts, (const uint8_t *)prefix, raw.prefix_len);
  cJSON_ArrayForEach(item, types) pack_attribute(&texts, KMB_ATTRIBUTE_TYPE, item);
  cJSON_ArrayForEach(item, subjects) pack_attribute(&texts, KMB_ATTRIBUTE_SUBJECT, item);
  cJSON_ArrayForEach(item, argument(a, "data_classes")) {
    raw.data_classes |= 1u << class_of(item) % 32;
  }
  raw.text = (const char *)texts.data;
  raw.text_len = texts.data_len;
  raw.lens = texts.lens + 1;
  return (Filter){raw, texts};
}

/* With a name it opens a named reader. */
static KmbError follow(const cJSON *a, const char *name) {
  KmbSubscription *subscription = NULL;
  KmbCallOptions call = call_of(a);
  Filter filter = filter_of(a);
  KmbPlace from = {number(a, "from_position", 0), stream_id_of(argument(a, "from_stream")),
                   number(a, "from_offset", 0)};
  if (cJSON_IsTrue(argument(a, "from_now"))) from.position = KMB_FROM_NOW;
  KmbSubscribeOptions options = {.size = sizeof options,
                                 .flags = KMB_SUBSCRIBE_ALL_STREAMS,
                                 .from = &from,
                                 .filter = &filter.raw,
                                 .name = name,
                                 .name_len = name == NULL ? 0 : strlen(name)};
  add_subscribe_options(a, &options);
  KmbError error = kmb_subscription_open(client_of(a), &options, &call, &subscription, &detail);
  free_packed(filter.texts);
  if (error == KMB_OK) keep_subscription(a, subscription);
  return error;
}

static KmbError op_follow(const cJSON *a, cJSON *result) {
  (void)result;
  return follow(a, NULL);
}

static KmbError op_reader(const cJSON *a, cJSON *result) {
  (void)result;
  return follow(a, text(a, "name", ""));
}

static KmbError op_place(const cJSON *a, cJSON *result) {
  KmbPlace place;
  KmbError error = kmb_subscription_place(subscription_of(a), &place, &detail);
  if (error != KMB_OK) return error;
  cJSON_AddItemToObject(result, "position", integer(place.position));
  cJSON_AddItemToObject(result, "stream_id", integer(place.stream_id));
  cJSON_AddItemToObject(result, "next_offset", integer(place.offset));
  return error;
}

static KmbError op_commit(const cJSON *a, cJSON *result) {
  (void)result;
  const cJSON *last = argument(last_events, text(a, "subscription", "sub"));
  int event = (int)number(a, "event", 0);
  KmbPlace place = {number_of(cJSON_GetArrayItem(argument(last, "positions"), event)),
                    number_of(cJSON_GetArrayItem(argument(last, "stream_ids"), event)),
                    number_of(cJSON_GetArrayItem(argument(last, "offsets"), event)) + 1};
  KmbCallOptions call = call_of(a);
  return kmb_named_reader_commit(subscription_of(a), &place, &call, &detail);
}

static KmbError op_list_readers(const cJSON *a, cJSON *result) {
  KmbReaderList *list = NULL;
  KmbCallOptions call = call_of(a);
  KmbError error = kmb_list_readers(client_of(a), &call, &list, &detail);
  if (error != KMB_OK) return error;
  cJSON *names = cJSON_AddArrayToObject(result, "names");
  cJSON *active = cJSON_AddArrayToObject(result, "active");
  cJSON *lag_events = cJSON_AddArrayToObject(result, "lag_events");
  for (size_t i = 0; i < list->count; i++) {
    cJSON_AddItemToArray(names, cJSON_CreateString(list->readers[i].name));
    cJSON_AddItemToArray(active, cJSON_CreateBool(list->readers[i].is_active != 0));
    cJSON_AddItemToArray(lag_events, integer(list->readers[i].lag_events));
  }
  kmb_reader_list_free(list);
  return error;
}

static KmbError op_delete_reader(const cJSON *a, cJSON *result) {
  (void)result;
  const char *name = text(a, "name", "");
  KmbCallOptions call = call_of(a);
  return kmb_delete_reader(client_of(a), name, strlen(name), &call, &detail);
}

#endif
