/* The operations of a scenario that read pages or consume a subscription. */
#ifndef KIMBERLITE_SCENARIO_READING_H
#define KIMBERLITE_SCENARIO_READING_H

#include "scenario_following.h"

#include <time.h>

static const char *const states[] = {"CatchingUp", "CaughtUp", "Disconnected", "Closed"};

/* limit names the argument that limits a page's events. */
static KmbReadOptions read_options(const cJSON *a, const char *limit, const KmbFilter *filter) {
  KmbReadOptions options = {.size = sizeof(KmbReadOptions),
                            .from_offset = number(a, "from_offset", 0),
                            .max_events = number(a, limit, 1000),
                            .max_bytes = number(a, "max_bytes", 0),
                            .filter = filter};
  add_read_options(a, &options);
  return options;
}

static KmbError read_page(const cJSON *a, cJSON *result, const KmbFilter *filter) {
  KmbPage *page = NULL;
  KmbCallOptions call = call_of(a);
  KmbReadOptions options = read_options(a, "max_events", filter);
  KmbError error = kmb_stream_read(client_of(a), stream_of(a), &options, &call, &page, &detail);
  if (error != KMB_OK) return error;
  cJSON_AddItemToObject(result, "next_offset", integer(page->next_offset));
  cJSON_AddItemToObject(result, "resume_offset", integer(page->next_offset));
  cJSON_AddItemToObject(result, "stream_end_offset", integer(page->end_offset));
  Events events = no_events();
  add_page(&events, page);
  put_events(result, events, filter == NULL);
  return error;
}

static KmbError op_read(const cJSON *a, cJSON *result) { return read_page(a, result, NULL); }

static KmbError op_read_filtered(const cJSON *a, cJSON *result) {
  Filter filter = filter_of(a);
  KmbError error = read_page(a, result, &filter.raw);
  free_packed(filter.texts);
  return error;
}

static KmbError op_read_all(const cJSON *a, cJSON *result) {
  KmbReader *reader = NULL;
  KmbPage *page = NULL;
  KmbCallOptions call = call_of(a);
  Filter filter = filter_of(a);
  KmbReadOptions options = read_options(a, "page_events", has_filter(a) ? &filter.raw : NULL);
  KmbError error = kmb_reader_open(client_of(a), stream_of(a), &options, &call, &reader, &detail);
  free_packed(filter.texts);
  if (error != KMB_OK) return error;
  Events events = no_events();
  while ((error = kmb_reader_next(reader, &page, &detail)) == KMB_OK && page != NULL) {
    add_page(&events, page);
  }
  kmb_reader_close(reader, NULL);
  put_events(result, events, 0);
  return error;
}

static KmbError op_subscribe(const cJSON *a, cJSON *result) {
  (void)result;
  KmbSubscription *subscription = NULL;
  KmbCallOptions call = call_of(a);
  Filter filter = filter_of(a);
  KmbSubscribeOptions options = {.size = sizeof options,
                                 .stream_id = stream_of(a),
                                 .from_offset = number(a, "from_offset", 0),
                                 .filter = has_filter(a) ? &filter.raw : NULL};
  add_subscribe_options(a, &options);
  KmbError error = kmb_subscription_open(client_of(a), &options, &call, &subscription, &detail);
  free_packed(filter.texts);
  if (error == KMB_OK) keep_subscription(a, subscription);
  return error;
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
    KmbError error = kmb_subscription_poll(c->subscription, flags, &next, &page, &detail);
    if (error != KMB_OK || next.action == KMB_DELIVERY_RESUME) return error;
    if (next.action == KMB_DELIVERY_PAGE) {
      *c = (Consumer){c->subscription, page, 0, c->state, next.state};
      return KMB_OK;
    }
    c->state = next.state;
    if (next.action == KMB_DELIVERY_STATE) continue;
    if (next.state == KMB_SUBSCRIPTION_CLOSED) return KMB_ERR_CLOSED;
    uint64_t now = now_ms();
    if (now >= deadline_ms) return KMB_ERR_TIMEOUT;
    error = kmb_subscription_wait(c->subscription, next.ticket, deadline_ms - now, &detail);
    if (error != KMB_OK) return error;
  }
}

/* Empties the consumer's buffer; the caller frees the page. */
static KmbPage *drain(Consumer *c) {
  KmbPage *page = c->page;
  *c = (Consumer){.subscription = c->subscription, .state = c->page_state};
  return page;
}

static KmbError op_next(const cJSON *a, cJSON *result) {
  const char *name = text(a, "subscription", "sub");
  Consumer *c = consumer_of(a);
  uint64_t wanted = number(a, "wanted", 1), deadline_ms = now_ms() + number(a, "timeout_ms", 10000);
  Events events = no_events();
  KmbError error = KMB_OK;
  while (events.count < (double)wanted && (error = fill(c, deadline_ms)) == KMB_OK) {
    add_page(&events, drain(c));
  }
  put_events(result, events, 0);
  cJSON_AddStringToObject(result, "state", states[c->state]);
  cJSON_DeleteItemFromObjectCaseSensitive(last_events, name);
  cJSON_AddItemToObject(last_events, name, cJSON_Duplicate(result, 1));
  return error == KMB_ERR_TIMEOUT ? KMB_OK : error;
}

static KmbError op_take(const cJSON *a, cJSON *result) {
  Consumer *c = consumer_of(a);
  cJSON *offsets = cJSON_AddArrayToObject(result, "offsets");
  cJSON *events = cJSON_AddArrayToObject(result, "events");
  cJSON *ends = cJSON_AddArrayToObject(result, "transaction_ends");
  for (uint64_t left = number(a, "wanted", 1); left > 0; left--) {
    KmbOrigins origins;
    KmbError error = fill(c, now_ms() + 10000);
    if (error == KMB_OK) error = kmb_page_origins(c->page, &origins, &detail);
    if (error != KMB_OK) return error;
    size_t i = c->index++;
    bool is_last = c->index == c->page->count, is_plain = origins.count == 0;
    const uint64_t *commits = is_plain ? c->page->timestamps : origins.positions;
    uint64_t offset = is_plain ? c->page->first_offset + i : origins.offsets[i];
    cJSON_AddItemToArray(offsets, integer(offset));
    cJSON_AddItemToArray(events, hex(data_of(c->page, i).data, c->page->lens[i]));
    cJSON_AddItemToArray(ends, cJSON_CreateBool(is_last || commits[i] != commits[i + 1]));
    if (is_last) kmb_page_free(drain(c));
  }
  cJSON_AddNumberToObject(result, "count", cJSON_GetArraySize(events));
  cJSON_AddStringToObject(result, "state", states[c->state]);
  return KMB_OK;
}

#endif
