/* Converts events and filters between the scenario driver's JSON and the columns of the C ABI. */
#ifndef KIMBERLITE_SCENARIO_EVENTS_H
#define KIMBERLITE_SCENARIO_EVENTS_H

#include "scenario_values.h"

/* In the order of their numbers. */
static const struct {
  uint32_t number;
  const char *key;
} attributes[] = {
    {KMB_ATTRIBUTE_TYPE, "type"},         {KMB_ATTRIBUTE_SUBJECT, "subject"},
    {KMB_ATTRIBUTE_EVENT_ID, "event_id"}, {KMB_ATTRIBUTE_TIME, "time_ns"},
    {KMB_ATTRIBUTE_METADATA, "metadata"},
};
#define ATTRIBUTES (sizeof attributes / sizeof attributes[0])

/* The stream's name, the writer, the user and the purpose. */
#define SOURCE_TEXTS 4

/* Values as kmb_stream_append takes them. */
typedef struct {
  uint8_t *data;
  size_t data_len, capacity;
  uint32_t *lens;
  size_t values, count;
  uint32_t attributes;
} Packed;

static Packed packed_for(size_t count) {
  uint32_t *lens = scratch(count * (1 + ATTRIBUTES), sizeof *lens);
  return (Packed){.data = scratch(0, 1), .lens = lens, .count = count};
}

static void pack(Packed *packed, KmbBytes bytes) {
  if (packed->data_len + bytes.len > packed->capacity) {
    packed->capacity = 2 * (packed->data_len + bytes.len);
    packed->data = memcpy(scratch(packed->capacity, 1), packed->data, packed->data_len);
  }
  memcpy(packed->data + packed->data_len, bytes.data, bytes.len);
  packed->data_len += bytes.len;
  packed->lens[packed->values++] = (uint32_t)bytes.len;
}

static size_t count_events(const cJSON *part) {
  size_t count = 0;
  const cJSON *event;
  cJSON_ArrayForEach(event, argument(part, "events")) count += number(event, "copies");
  return count;
}

static KmbBytes value_of(const cJSON *event, const char *key) {
  if (strcmp(key, "data") == 0) return bytes_of(argument(event, key));
  if (argument(event, key) == NULL || cJSON_IsString(argument(event, key))) {
    return with_nuls(text(event, key));
  }
  uint8_t *time = scratch(1, sizeof(int64_t));
  for (size_t i = 0; i < sizeof(int64_t); i++) time[i] = (uint8_t)(number(event, key) >> 8 * i);
  return (KmbBytes){time, sizeof(int64_t)};
}

/* Packs a column of the events of `first` and its siblings. Returns whether any has a value. */
static bool pack_column(Packed *packed, const cJSON *first, const char *key) {
  size_t start = packed->data_len;
  for (const cJSON *part = first, *event; part != NULL; part = part->next) {
    cJSON_ArrayForEach(event, argument(part, "events")) {
      KmbBytes value = value_of(event, key);
      for (uint64_t left = number(event, "copies"); left > 0; left--) pack(packed, value);
    }
  }
  return packed->data_len > start;
}

/* Packs the events of an append, or of all parts of a transaction, given the first part. */
static Packed packed_events(const cJSON *first) {
  size_t count = 0;
  for (const cJSON *part = first; part != NULL; part = part->next) count += count_events(part);
  Packed packed = packed_for(count);
  pack_column(&packed, first, "data");
  for (size_t i = 0; i < ATTRIBUTES; i++) {
    if (pack_column(&packed, first, attributes[i].key)) {
      packed.attributes |= 1u << attributes[i].number;
    } else {
      packed.values -= count;
    }
  }
  return packed;
}

/* Returns NULL if the call has no filter. */
static const KmbFilter *filter_of(const cJSON *a) {
  const cJSON *given = argument(a, "filter"), *item;
  if (given == NULL) return NULL;
  KmbFilter *filter = scratch(1, sizeof *filter);
  filter->prefix_len = (uint32_t)strlen(text(given, "prefix"));
  filter->type_count = (uint32_t)length(given, "types");
  filter->subject_count = (uint32_t)length(given, "subjects");
  Packed texts = packed_for(1 + filter->type_count + filter->subject_count);
  pack(&texts, with_nuls(text(given, "prefix")));
  cJSON_ArrayForEach(item, argument(given, "types")) pack(&texts, with_nuls(item->valuestring));
  cJSON_ArrayForEach(item, argument(given, "subjects")) pack(&texts, with_nuls(item->valuestring));
  cJSON_ArrayForEach(item, argument(given, "data_classes")) {
    filter->data_classes |= 1u << number_of(item) % 32;
  }
  filter->text = (const char *)texts.data;
  filter->text_len = texts.data_len;
  if (argument(given, "types") || argument(given, "subjects")) filter->lens = texts.lens + 1;
  return filter;
}

static KmbBytes data_of(const KmbPage *page, size_t index) {
  return (KmbBytes){page->data + (page->ends[index] - page->lens[index]), page->lens[index]};
}

static KmbBytes slice(const uint8_t *data, const uint32_t *ends, size_t index) {
  uint32_t start = index == 0 ? 0 : ends[index - 1];
  return (KmbBytes){data + start, ends[index] - start};
}

/* Returns an attribute of a page's event, which is empty if the event lacks it. */
static KmbBytes attribute_of(const KmbPage *page, size_t index, uint32_t attribute) {
  KmbAttributes found = {0};
  REQUIRE(kmb_page_attributes(page, &found, NULL) == KMB_OK);
  if ((found.attributes >> attribute & 1) == 0) return with_nuls("");
  for (uint32_t lower = 0; lower < attribute; lower++) {
    if (found.attributes >> lower & 1) index += page->count;
  }
  return slice(found.data, found.ends, index);
}

static KmbOrigins origins_of(const KmbPage *page) {
  KmbOrigins origins = {0};
  REQUIRE(kmb_page_origins(page, &origins, NULL) == KMB_OK);
  return origins;
}

static void put_contents(cJSON *list, const KmbPage *page, size_t index) {
  cJSON *fields = put_list(list);
  put_hex(fields, data_of(page, index));
  for (size_t a = 0; a < ATTRIBUTES; a++) {
    KmbBytes value = attribute_of(page, index, attributes[a].number);
    if (attributes[a].number != KMB_ATTRIBUTE_TIME || value.len == 0) {
      put_optional_text(fields, value);
      continue;
    }
    uint64_t ns = 0;
    for (size_t i = value.len; i > 0; i--) ns = ns << 8 | value.data[i - 1];
    put_signed(fields, (int64_t)ns);
  }
}

static void put_event(cJSON *list, const KmbPage *page, size_t index, const cJSON *a) {
  cJSON *fields = put_list(list);
  if (argument(a, "count_only") != NULL) return;
  KmbOrigins origins = origins_of(page);
  put_contents(fields, page, index);
  put_number(fields, origins.count > 0 ? origins.offsets[index] : page->first_offset + index);
  put_number(fields, page->timestamps[index]);
  for (size_t t = 0; t < SOURCE_TEXTS; t++) {
    KmbBytes value = {NULL, 0};
    if (origins.count > 0) {
      value = slice(origins.text, origins.text_ends, SOURCE_TEXTS * origins.sources[index] + t);
    }
    put_optional_text(fields, value);
    if (t == 0) put_number(fields, origins.count > 0 ? origins.positions[index] : 0);
  }
}

/* Appends the events of a page, and frees it. */
static void put_page(cJSON *list, KmbPage *page, const cJSON *a) {
  for (size_t i = 0; i < page->count; i++) put_event(list, page, i, a);
  kmb_page_free(page);
}

#endif
