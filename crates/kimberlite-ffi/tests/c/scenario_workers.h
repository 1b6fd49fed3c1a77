/* The step that runs one worker of a group. */
#ifndef KIMBERLITE_SCENARIO_WORKERS_H
#define KIMBERLITE_SCENARIO_WORKERS_H

#include "scenario_following.h"
#include "scenario_records.h"

static KmbError add_removed_offsets(const KmbPage *page, cJSON *offsets) {
  KmbField json = {"json", (const char *)page->data, page->lens[0], 0};
  KmbRecord *in = record_of(&json, 1), *out = NULL;
  KmbError error =
      kmb_invoke_offline(KMB_INVOKE_PARSE_REMOVAL_NOTICE, in->data, in->data_len, &out, &detail);
  kmb_record_free(in);
  if (error != KMB_OK) return error;
  KmbField notice = {"", (const char *)out->data, out->data_len, 0};
  for (KmbField ranges = field_of(notice, "ranges", NULL); ranges.data_len > 0;) {
    size_t used = ranges.data_len;
    KmbField range = field_of(ranges, "", &used);
    uint64_t end = field_of(range, "end_offset", NULL).number;
    for (uint64_t offset = field_of(range, "first_offset", NULL).number; offset < end; offset++) {
      cJSON_AddItemToArray(offsets, integer(offset));
    }
    ranges.data += used;
    ranges.data_len -= used;
  }
  kmb_record_free(out);
  return KMB_OK;
}

static size_t occurrences(const cJSON *list, uint64_t wanted) {
  size_t count = 0;
  const cJSON *item;
  cJSON_ArrayForEach(item, list) count += number_of(item) == wanted;
  return count;
}

static KmbError handle_next(KmbSubscription *worker, const cJSON *a, cJSON *offsets,
                            cJSON *removed) {
  KmbPage *page = NULL;
  KmbError error = kmb_subscription_next(worker, KMB_FOREVER, &page, &detail);
  if (error != KMB_OK) return error;
  const char *removal = KMB_SYSTEM_EVENT_TYPE_REMOVAL, *thrown = NULL;
  KmbBytes type = attribute_of(page, 0, KMB_ATTRIBUTE_TYPE);
  if (type.len == strlen(removal) && memcmp(type.data, removal, type.len) == 0) {
    error = add_removed_offsets(page, removed);
  } else {
    size_t failures = occurrences(argument(a, "fail_offsets"), page->first_offset);
    if (occurrences(offsets, page->first_offset) < failures) thrown = "Failure";
    cJSON_AddItemToArray(offsets, integer(page->first_offset));
  }
  kmb_page_free(page);
  if (error != KMB_OK) return error;
  return kmb_subscription_settle(worker, thrown, thrown == NULL ? 0 : strlen(thrown), &detail);
}

static KmbError op_consume(const cJSON *a, cJSON *result) {
  KmbSubscription *worker = NULL;
  KmbCallOptions call = call_of(a);
  Filter filter = filter_of(a);
  const char *name = text(a, "name", "");
  KmbSubscribeOptions options = {.size = sizeof options,
                                 .flags = KMB_SUBSCRIBE_ALL_STREAMS | KMB_SUBSCRIBE_WORKER,
                                 .filter = &filter.raw,
                                 .name = name,
                                 .name_len = strlen(name),
                                 .partitions = number(a, "partitions", 0),
                                 .max_attempts = number(a, "max_attempts", 0),
                                 .backoff_ms = number(a, "backoff_ms", 0),
                                 .max_backoff_ms = number(a, "max_backoff_ms", 0)};
  options.flags |= flag(a, "removals", KMB_SUBSCRIBE_REMOVAL_NOTICES);
  KmbError error = kmb_subscription_open(client_of(a), &options, &call, &worker, &detail);
  free_packed(filter.texts);
  if (error != KMB_OK) return error;
  cJSON *offsets = cJSON_AddArrayToObject(result, "offsets");
  cJSON *removed = cJSON_AddArrayToObject(result, "removed_offsets");
  for (uint64_t wanted = number(a, "wanted", 1); wanted > 0 && error == KMB_OK; wanted--) {
    error = handle_next(worker, a, offsets, removed);
  }
  if (error == KMB_OK) error = kmb_subscription_leave(worker, &call, &detail);
  if (kmb_subscription_close(worker, NULL) != KMB_OK) fail("kmb_subscription_close failed");
  return error;
}

#endif
