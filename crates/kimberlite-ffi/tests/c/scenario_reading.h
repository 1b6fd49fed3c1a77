/* The scenario driver's calls that read pages, consume a subscription or run a worker. */
#ifndef KIMBERLITE_SCENARIO_READING_H
#define KIMBERLITE_SCENARIO_READING_H

#include "generated_options.h"
#include "scenario_events.h"
#include "scenario_records.h"

#include <inttypes.h>
#include <time.h>

#define MAX_HANDLES 256
#define MAX_PLACES 64

typedef struct {
  KmbSubscription *subscription;
  /* The page in which `take` stopped, and the index of its next event. */
  KmbPage *page;
  size_t index;
  uint32_t state, page_state;
  /* The place after each of the first events that `next_page` has returned. */
  KmbPlace places[MAX_PLACES];
  size_t place_count;
} Consumer;

static Consumer consumers[MAX_HANDLES];

static Consumer *consumer_of(const cJSON *a) { return &consumers[number(a, "subscription")]; }

static KmbReadOptions read_options(const cJSON *a) {
  KmbReadOptions options = {.size = sizeof(KmbReadOptions),
                            .from_offset = number(a, "from_offset"),
                            .max_events = number(a, "max_events"),
                            .max_bytes = number(a, "max_bytes"),
                            .filter = filter_of(a)};
  add_read_options(a, &options);
  return options;
}

static KmbError op_read(const cJSON *a, cJSON *result) {
  KmbPage *page = NULL;
  KmbReadOptions options = read_options(a);
  TRY(kmb_stream_read(client, number(a, "stream"), &options, &call, &page, &detail));
  cJSON *events = put_list(result);
  put_number(result, page->next_offset);
  put_number(result, page->end_offset);
  put_page(events, page, a);
  return KMB_OK;
}

static KmbError op_read_all(const cJSON *a, cJSON *result) {
  KmbReader *reader = NULL;
  KmbPage *page = NULL;
  KmbReadOptions options = read_options(a);
  TRY(kmb_reader_open(client, number(a, "stream"), &options, &call, &reader, &detail));
  cJSON *events = put_list(result);
  KmbError error;
  while ((error = kmb_reader_next(reader, &page, &detail)) == KMB_OK && page != NULL) {
    put_page(events, page, a);
  }
  kmb_reader_close(reader, NULL);
  return error;
}

static KmbSubscribeOptions subscribe_options(const cJSON *a, uint32_t flags) {
  KmbSubscribeOptions options = {.size = sizeof options,
                                 .flags = flags,
                                 .filter = filter_of(a),
                                 .name = argument(a, "name") == NULL ? NULL : text(a, "name"),
                                 .name_len = strlen(text(a, "name"))};
  add_subscribe_options(a, &options);
  return options;
}

/* Opens a subscription to one stream, a follower or a named reader. */
static KmbError op_subscribe(const cJSON *a, cJSON *result) {
  (void)result;
  bool is_single = argument(a, "stream") != NULL;
  KmbSubscribeOptions options = subscribe_options(a, is_single ? 0 : KMB_SUBSCRIBE_ALL_STREAMS);
  KmbPlace from = {number(a, "from_now") ? KMB_FROM_NOW : number(a, "from_position"),
                   number(a, "from_stream"), number(a, "from_offset")};
  options.stream_id = number(a, "stream");
  options.from_offset = is_single ? from.offset : 0;
  options.from = is_single ? NULL : &from;
  Consumer *c = &consumers[number(a, "handle")];
  kmb_page_free(c->page);
  *c = (Consumer){0};
  return kmb_subscription_open(client, &options, &call, &c->subscription, &detail);
}

static KmbError op_close_subscription(const cJSON *a, cJSON *result) {
  (void)result;
  return kmb_subscription_close(consumer_of(a)->subscription, &detail);
}

static uint64_t now_ms(void) {
  struct timespec now;
  clock_gettime(CLOCK_MONOTONIC, &now);
  return (uint64_t)now.tv_sec * 1000 + (uint64_t)now.tv_nsec / 1000000;
}

/* Waits until the consumer has events that it may deliver; TIMEOUT at the deadline. */
static KmbError fill(Consumer *c, uint64_t deadline_ms) {
  for (;;) {
    KmbDelivery next;
    KmbPage *page;
    uint32_t flags = c->page == NULL ? 0 : KMB_POLL_BUFFERED;
    TRY(kmb_subscription_poll(c->subscription, flags, &next, &page, &detail));
    if (next.action == KMB_DELIVERY_RESUME) return KMB_OK;
    if (next.action == KMB_DELIVERY_PAGE) {
      c->page = page;
      c->index = 0;
      c->page_state = next.state;
      return KMB_OK;
    }
    c->state = next.state;
    if (next.action == KMB_DELIVERY_STATE) continue;
    if (next.state == KMB_SUBSCRIPTION_CLOSED) return KMB_ERR_CLOSED;
    uint64_t now = now_ms();
    if (now >= deadline_ms) return KMB_ERR_TIMEOUT;
    TRY(kmb_subscription_wait(c->subscription, next.ticket, deadline_ms - now, &detail));
  }
}

/* Moves the next buffered event to the list. Returns whether it ends a transaction. */
static bool deliver(Consumer *c, cJSON *events, const cJSON *a) {
  KmbOrigins origins = origins_of(c->page);
  const uint64_t *commits = origins.count == 0 ? c->page->timestamps : origins.positions;
  put_event(events, c->page, c->index++, a);
  if (c->index < c->page->count) return commits[c->index - 1] != commits[c->index];
  kmb_page_free(c->page);
  c->page = NULL;
  c->state = c->page_state;
  return true;
}

static KmbError op_next_page(const cJSON *a, cJSON *result) {
  Consumer *c = consumer_of(a);
  cJSON *events = put_list(result);
  KmbError error = fill(c, now_ms() + number(a, "timeout_ms"));
  while (error == KMB_OK && c->page != NULL) {
    KmbOrigins o = origins_of(c->page);
    if (o.count > 0 && c->place_count < MAX_PLACES) {
      size_t i = c->index;
      c->places[c->place_count++] =
          (KmbPlace){o.positions[i], o.stream_ids[o.sources[i]], o.offsets[i] + 1};
    }
    deliver(c, events, a);
  }
  put_number(result, c->state);
  return error == KMB_ERR_TIMEOUT ? KMB_OK : error;
}

static KmbError op_take(const cJSON *a, cJSON *result) {
  Consumer *c = consumer_of(a);
  cJSON *events = put_list(result), *ends = put_list(result);
  for (uint64_t left = number(a, "wanted"); left > 0; left--) {
    TRY(fill(c, now_ms() + 60000));
    put_bool(ends, deliver(c, events, a));
  }
  put_number(result, c->state);
  return KMB_OK;
}

static KmbError op_place(const cJSON *a, cJSON *result) {
  KmbPlace place;
  TRY(kmb_subscription_place(consumer_of(a)->subscription, &place, &detail));
  put_number(result, place.position);
  put_number(result, place.stream_id);
  put_number(result, place.offset);
  return KMB_OK;
}

static KmbError op_commit(const cJSON *a, cJSON *result) {
  (void)result;
  Consumer *c = consumer_of(a);
  REQUIRE(number(a, "event") < c->place_count);
  return kmb_named_reader_commit(c->subscription, &c->places[number(a, "event")], &call, &detail);
}

static void convert_range(cJSON *list, KmbField range) {
  cJSON *bounds = put_list(list);
  put_number(bounds, field_of(range, "first_offset", NULL).number);
  put_number(bounds, field_of(range, "end_offset", NULL).number);
}

static KmbError put_removed(cJSON *ranges, KmbBytes notice) {
  KmbField json = {"json", (const char *)notice.data, notice.len, 0};
  KmbBytes in = bytes_in(record_of(&json, 1));
  KmbRecord *out = NULL;
  TRY(kmb_invoke_offline(KMB_INVOKE_PARSE_REMOVAL_NOTICE, in.data, in.len, &out, &detail));
  convert_elements(ranges, convert_range, field_of(adopt(out), "ranges", NULL));
  return KMB_OK;
}

/* Removes the first offset of a list that an event has. Returns whether there was one. */
static bool remove_offset(cJSON *list, KmbOrigins events) {
  cJSON *item;
  cJSON_ArrayForEach(item, list) {
    for (size_t i = 0; i < events.count; i++) {
      if (number_of(item) != events.offsets[i]) continue;
      cJSON_Delete(cJSON_DetachItemViaPointer(list, item));
      return true;
    }
  }
  return false;
}

typedef struct {
  cJSON *offsets, *removed, *batches, *identities;
} Consumed;

static uint32_t handle_events(const KmbPage *page, const cJSON *a, Consumed consumed) {
  KmbOrigins o = origins_of(page);
  put_number(consumed.batches, page->count);
  for (size_t i = 0; i < page->count; i++) {
    char identity[64];
    snprintf(identity, sizeof identity, "%" PRIu64 "-%" PRIu64 "-%" PRIu64,
             o.stream_ids[o.sources[i]], o.offsets[i], page->timestamps[i]);
    put_string(consumed.identities, identity);
    put_number(consumed.offsets, o.offsets[i]);
  }
  cJSON *failing = cJSON_GetObjectItemCaseSensitive(a, "fail_offsets");
  if (!remove_offset(failing, o)) return KMB_HANDLER_HANDLED;
  if (strcmp(text(a, "signal"), "retry_later") == 0) return KMB_HANDLER_RETRY_LATER;
  return strcmp(text(a, "signal"), "park") == 0 ? KMB_HANDLER_PARK : KMB_HANDLER_FAILED;
}

static KmbError handle_next(KmbSubscription *worker, const cJSON *a, Consumed consumed) {
  KmbPage *page = NULL;
  TRY(kmb_subscription_next(worker, KMB_FOREVER, &page, &detail));
  const char *removal = KMB_SYSTEM_EVENT_TYPE_REMOVAL, *thrown = "Failure";
  uint32_t outcome = KMB_HANDLER_HANDLED;
  KmbBytes type = attribute_of(page, 0, KMB_ATTRIBUTE_TYPE);
  if (type.len == strlen(removal) && memcmp(type.data, removal, type.len) == 0) {
    REQUIRE(put_removed(consumed.removed, data_of(page, 0)) == KMB_OK);
  } else {
    outcome = handle_events(page, a, consumed);
  }
  kmb_page_free(page);
  return kmb_subscription_settle_with(worker, outcome, thrown, strlen(thrown), &detail);
}

static KmbError op_consume(const cJSON *a, cJSON *result) {
  KmbSubscription *worker = NULL;
  KmbSubscribeOptions options = subscribe_options(a, KMB_SUBSCRIBE_ALL_STREAMS);
  options.flags |= KMB_SUBSCRIBE_WORKER | flag(a, "removals", KMB_SUBSCRIBE_REMOVAL_NOTICES);
  options.partitions = number(a, "partitions");
  options.max_attempts = number(a, "max_attempts");
  options.backoff_ms = number(a, "backoff_ms");
  options.max_backoff_ms = number(a, "max_backoff_ms");
  options.handler_timeout_ms = number(a, "handler_timeout_ms");
  options.batch_size = number(a, "batch_size");
  options.flags |= flag(a, "unordered_streams", KMB_SUBSCRIBE_UNORDERED_STREAMS);
  if (cJSON_IsTrue(argument(a, "accept_gap"))) options.flags |= KMB_SUBSCRIBE_ACCEPT_GAP;
  TRY(kmb_subscription_open(client, &options, &call, &worker, &detail));
  cJSON *offsets = put_list(result), *removed = put_list(result), *batches = put_list(result);
  Consumed consumed = {offsets, removed, batches, put_list(result)};
  KmbError error = KMB_OK;
  for (uint64_t left = number(a, "wanted"); left > 0 && error == KMB_OK; left--) {
    error = handle_next(worker, a, consumed);
  }
  if (error == KMB_OK) error = kmb_subscription_leave(worker, &call, &detail);
  REQUIRE(kmb_subscription_close(worker, NULL) == KMB_OK);
  return error;
}

#endif
