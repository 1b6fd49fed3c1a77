/* The events of a scenario: from a step's lists to the columns of the C ABI, and back. */
#ifndef KIMBERLITE_SCENARIO_EVENTS_H
#define KIMBERLITE_SCENARIO_EVENTS_H

#include "kimberlite-ffi.h"
#include "scenario_values.h"

/* The list of each attribute, in the order of their numbers. */
static const struct {
  uint32_t number;
  const char *list;
} attribute_lists[] = {
    {KMB_ATTRIBUTE_TYPE, "types"},         {KMB_ATTRIBUTE_SUBJECT, "subjects"},
    {KMB_ATTRIBUTE_EVENT_ID, "event_ids"}, {KMB_ATTRIBUTE_TIME, "times"},
    {KMB_ATTRIBUTE_METADATA, "metadata"},
};
#define ATTRIBUTE_LISTS (sizeof attribute_lists / sizeof attribute_lists[0])

/* Events as kmb_append_events takes them; free_packed frees them. */
typedef struct {
  uint8_t *data;
  size_t data_len, capacity;
  uint32_t *lens;
  size_t values, count;
  uint32_t attributes;
} Packed;

static Packed packed_for(size_t count) {
  uint32_t *lens = take(count * (1 + ATTRIBUTE_LISTS), sizeof *lens);
  return (Packed){.data = take(0, 1), .lens = lens, .count = count};
}

static void free_packed(Packed packed) {
  free(packed.data);
  free(packed.lens);
}

static void pack(Packed *packed, const uint8_t *bytes, size_t len) {
  if (packed->data_len + len > packed->capacity) {
    packed->capacity = 2 * (packed->data_len + len);
    uint8_t *more = memcpy(take(packed->capacity, 1), packed->data, packed->data_len);
    free(packed->data);
    packed->data = more;
  }
  memcpy(packed->data + packed->data_len, bytes, len);
  packed->data_len += len;
  packed->lens[packed->values++] = (uint32_t)len;
}

/* Packs an element of an attribute's list; NULL stands for one beyond its end. */
static void pack_attribute(Packed *packed, uint32_t attribute, const cJSON *value) {
  uint8_t time[sizeof(int64_t)] = {0};
  Integer ns = 0;
  if (value == NULL || cJSON_IsNull(value)) {
    pack(packed, time, 0);
  } else if (attribute == KMB_ATTRIBUTE_TIME) {
    if (!as_integer(value, &ns) || ns < INT64_MIN || ns > INT64_MAX) {
      fail("%s is not a time", shown(value));
    }
    for (size_t i = 0; i < sizeof time; i++) time[i] = (uint8_t)((uint64_t)ns >> 8 * i);
    pack(packed, time, sizeof time);
  } else {
    size_t len = 0;
    uint8_t *bytes = text_of(value, &len);
    pack(packed, bytes, len);
    free(bytes);
  }
}

/* The events that a step's arguments give. */
static Packed packed_arguments(const cJSON *arguments) {
  const cJSON *events = cJSON_GetObjectItemCaseSensitive(arguments, "events"), *event;
  Packed packed = packed_for((size_t)cJSON_GetArraySize(events));
  cJSON_ArrayForEach(event, events) {
    size_t len = 0;
    uint8_t *bytes = bytes_of(event, &len);
    pack(&packed, bytes, len);
    free(bytes);
  }
  for (size_t a = 0; a < ATTRIBUTE_LISTS; a++) {
    const cJSON *list = cJSON_GetObjectItemCaseSensitive(arguments, attribute_lists[a].list);
    if (list == NULL) continue;
    packed.attributes |= 1u << attribute_lists[a].number;
    const cJSON *value = list->child;
    for (size_t i = 0; i < packed.count; i++) {
      pack_attribute(&packed, attribute_lists[a].number, value);
      if (value != NULL) value = value->next;
    }
  }
  return packed;
}

static KmbBytes data_of(const KmbPage *page, size_t index) {
  return (KmbBytes){page->data + (page->ends[index] - page->lens[index]), page->lens[index]};
}

/* An attribute of a page's event; empty if the event lacks it. */
static KmbBytes attribute_of(const KmbPage *page, size_t index, uint32_t attribute) {
  KmbAttributes found = {0};
  if (kmb_page_attributes(page, &found, NULL) != KMB_OK) fail("kmb_page_attributes failed");
  if ((found.attributes >> attribute & 1) == 0) return (KmbBytes){page->data, 0};
  for (uint32_t lower = 0; lower < attribute; lower++) {
    if (found.attributes >> lower & 1) index += page->count;
  }
  uint32_t start = index == 0 ? 0 : found.ends[index - 1];
  return (KmbBytes){found.data + start, found.ends[index] - start};
}

/* The events of a page. */
static Packed packed_page(const KmbPage *page) {
  Packed packed = packed_for(page->count);
  for (size_t i = 0; i < page->count; i++) pack(&packed, data_of(page, i).data, page->lens[i]);
  for (size_t a = 0; a < ATTRIBUTE_LISTS; a++) {
    packed.attributes |= 1u << attribute_lists[a].number;
    for (size_t i = 0; i < page->count; i++) {
      KmbBytes value = attribute_of(page, i, attribute_lists[a].number);
      pack(&packed, value.data, value.len);
    }
  }
  return packed;
}

static cJSON *json_text(KmbBytes bytes) {
  char *text = memcpy(take(bytes.len, 1), bytes.data, bytes.len);
  cJSON *value = cJSON_CreateString(text);
  free(text);
  return value;
}

static cJSON *attribute_value(uint32_t attribute, KmbBytes value) {
  if (value.len == 0) return cJSON_CreateNull();
  if (attribute != KMB_ATTRIBUTE_TIME) return json_text(value);
  uint64_t ns = 0;
  for (size_t i = value.len; i > 0; i--) ns = ns << 8 | value.data[i - 1];
  return integer((int64_t)ns);
}

/* The list of each text of a source, in the order of KmbOrigins. */
static const char *const source_lists[] = {"streams", "written_by", "acting_for", "purposes"};
#define SOURCE_LISTS (sizeof source_lists / sizeof source_lists[0])

/* Events on their way into a result. */
typedef struct {
  cJSON *offsets, *events, *timestamps, *attributes[ATTRIBUTE_LISTS];
  cJSON *positions, *stream_ids, *sources[SOURCE_LISTS];
  double count;
} Events;

static Events no_events(void) {
  Events events = {.offsets = cJSON_CreateArray(),
                   .events = cJSON_CreateArray(),
                   .timestamps = cJSON_CreateArray(),
                   .positions = cJSON_CreateArray(),
                   .stream_ids = cJSON_CreateArray()};
  for (size_t t = 0; t < SOURCE_LISTS; t++) events.sources[t] = cJSON_CreateArray();
  for (size_t a = 0; a < ATTRIBUTE_LISTS; a++) events.attributes[a] = cJSON_CreateArray();
  return events;
}

static void add_origin(Events *events, const KmbOrigins *origins, size_t index) {
  size_t source = origins->sources[index];
  cJSON_AddItemToArray(events->positions, integer(origins->positions[index]));
  cJSON_AddItemToArray(events->stream_ids, integer(origins->stream_ids[source]));
  for (size_t t = 0, at = SOURCE_LISTS * source; t < SOURCE_LISTS; t++, at++) {
    uint32_t start = at == 0 ? 0 : origins->text_ends[at - 1];
    KmbBytes text = {origins->text + start, origins->text_ends[at] - start};
    cJSON_AddItemToArray(events->sources[t], text.len == 0 ? cJSON_CreateNull() : json_text(text));
  }
}

/* Adds the events of a page, and frees it. */
static void add_page(Events *events, KmbPage *page) {
  KmbOrigins origins = {0};
  if (kmb_page_origins(page, &origins, NULL) != KMB_OK) fail("kmb_page_origins failed");
  for (size_t i = 0; i < page->count; i++) {
    uint64_t offset = origins.count > 0 ? origins.offsets[i] : page->first_offset + i;
    if (origins.count > 0) add_origin(events, &origins, i);
    cJSON_AddItemToArray(events->offsets, integer(offset));
    cJSON_AddItemToArray(events->events, hex(data_of(page, i).data, page->lens[i]));
    cJSON_AddItemToArray(events->timestamps, integer(page->timestamps[i]));
    for (size_t a = 0; a < ATTRIBUTE_LISTS; a++) {
      uint32_t number = attribute_lists[a].number;
      cJSON_AddItemToArray(events->attributes[a],
                           attribute_value(number, attribute_of(page, i, number)));
    }
  }
  events->count += (double)page->count;
  kmb_page_free(page);
}

/* Moves the events into the result. */
static void put_events(cJSON *result, Events events, int with_timestamps) {
  cJSON_AddNumberToObject(result, "count", events.count);
  cJSON_AddItemToObject(result, "offsets", events.offsets);
  cJSON_AddItemToObject(result, "events", events.events);
  for (size_t a = 0; a < ATTRIBUTE_LISTS; a++) {
    cJSON_AddItemToObject(result, attribute_lists[a].list, events.attributes[a]);
  }
  cJSON_AddItemToObject(result, "positions", events.positions);
  cJSON_AddItemToObject(result, "stream_ids", events.stream_ids);
  for (size_t t = 0; t < SOURCE_LISTS; t++) {
    cJSON_AddItemToObject(result, source_lists[t], events.sources[t]);
  }
  if (with_timestamps) {
    cJSON_AddItemToObject(result, "timestamps", events.timestamps);
  } else {
    cJSON_Delete(events.timestamps);
  }
}

#endif
