/* The option structs of reads and subscriptions, and the consumer contract. */
#include "ways.h"

#include <stddef.h>

static KmbCompletion succeeded(KmbQueue *queue, KmbError submitted) {
  if (!OK(submitted)) return (KmbCompletion){0};
  KmbCompletion done = completion_of(queue, 1);
  CHECK(done.error == KMB_OK);
  return done;
}

/* Structs of older and newer headers work, but an option is never silently ignored. */
static void struct_sizes(KmbClient *c, uint64_t s) {
  struct {
    KmbReadOptions known;
    uint64_t future;
  } o = {{.size = sizeof o, .flags = KMB_READ_BACKWARDS, .max_events = 1}, 0};
  KmbPage *page = NULL;
  CHECK(OK(kmb_stream_read(c, s, &o.known, NULL, &page, DETAIL)) && page->first_offset == 2);
  kmb_page_free(page);
  o.future = 1;
  NAMES(KMB_ERR_INVALID_ARGUMENT, "upgrade", kmb_stream_read(c, s, &o.known, NULL, &page, DETAIL));
  o.known.size = offsetof(KmbReadOptions, filter);
  o.known.filter = (const KmbFilter *)8;
  KmbReader *reader = NULL;
  OK(kmb_reader_open(c, s, &o.known, NULL, &reader, DETAIL));
  OK(kmb_reader_close(reader, DETAIL));
  o.known.before_offset = 1;
  NAMES(KMB_ERR_INVALID_ARGUMENT, "BEFORE", kmb_stream_read(c, s, &o.known, NULL, &page, DETAIL));
  o.known.size = sizeof &o;
  NAMES(KMB_ERR_INVALID_ARGUMENT, "size", kmb_stream_read(c, s, &o.known, NULL, &page, DETAIL));
}

static void contradictory_options(KmbClient *c, uint64_t s) {
  const uint32_t size = sizeof(KmbSubscribeOptions), all = KMB_SUBSCRIBE_ALL_STREAMS;
  const KmbPlace within = {1, 1, 1};
  const KmbSubscribeOptions rejected[] = {
      {.size = size, .flags = 1u << 31},
      {.size = size, .stream_id = s, .name = "r", .name_len = 1},
      {.size = size, .stream_id = s, .from = &within},
      {.size = size, .flags = all, .stream_id = s},
      {.size = size, .flags = all, .partitions = 1},
      {.size = size, .flags = all | KMB_SUBSCRIBE_WORKER},
      {.size = size, .flags = all, .from_offset = 1},
      {.size = size, .flags = all, .from = &within, .name = "r", .name_len = 1},
  };
  KmbSubscription *out = NULL;
  for (size_t i = 0; i < sizeof rejected / sizeof *rejected; i++) {
    EXPECT(KMB_ERR_INVALID_ARGUMENT, kmb_subscription_open(c, &rejected[i], NULL, &out, DETAIL));
  }
  NULLED("options", kmb_subscription_open(c, NULL, NULL, &out, DETAIL));
}

/* Waits that are cancelled at random lose no event, and a commit survives the close after it. */
static void cancel_commit_and_close(KmbClient *c, KmbQueue *q, uint64_t s) {
  KmbFilter filter = with_prefix("consumed");
  KmbSubscribeOptions o = {.size = sizeof o,
                           .flags = KMB_SUBSCRIBE_ALL_STREAMS,
                           .filter = &filter,
                           .name = "racer",
                           .name_len = 5};
  uint64_t seed = 41, expected = 0, wait = 0;
  for (int round = 0; round < 10; round++) {
    KmbSubscription *reader =
        succeeded(q, kmb_submit_subscription_open(c, q, &o, NULL, 1, NULL, DETAIL)).result;
    KmbDelivery next = {0};
    KmbPage *page = NULL;
    for (int pages = 0; pages < 3 && OK(kmb_subscription_poll(reader, 0, &next, &page, DETAIL));) {
      if (page != NULL) {
        CHECK(page->first_offset == expected && next.valid_ms <= KMB_READER_LEASE_MS);
        expected += page->count;
        pages++;
        kmb_page_free(page);
      }
      if (next.action != KMB_DELIVERY_WAIT) continue;
      seed = seed * 6364136223846793005u + 1;
      OK(kmb_submit_subscription_wait(reader, q, next.ticket, KMB_FOREVER, 1, &wait, DETAIL));
      if (seed >> 62 == 0) OK(kmb_cancel(wait, DETAIL));
      append_some(c, s, 2);
      if (seed >> 62 == 1) OK(kmb_cancel(wait, DETAIL));
      kmb_detail_free(completion_of(q, 1).detail);
      OK(kmb_subscription_wait(reader, next.ticket, KMB_FOREVER, DETAIL));
    }
    KmbPlace place = {next.position, next.stream_id, next.offset};
    OK(kmb_submit_named_reader_commit(reader, q, &place, NULL, 1, NULL, DETAIL));
    succeeded(q, kmb_subscription_close(reader, DETAIL));
    EXPECT(KMB_ERR_CLOSED, kmb_subscription_poll(reader, 0, &next, &page, DETAIL));
  }
  OK(kmb_delete_reader(c, TEXT("racer"), NULL, DETAIL));
}

/* A worker delivers one event at a time, retries a failure, and commits when it leaves. */
static void settle_and_leave(KmbClient *c, KmbQueue *q) {
  KmbFilter filter = with_prefix("consumed");
  KmbSubscribeOptions o = {.size = sizeof o,
                           .flags = KMB_SUBSCRIBE_ALL_STREAMS | KMB_SUBSCRIBE_WORKER,
                           .filter = &filter,
                           .name = "group",
                           .name_len = 5,
                           .backoff_ms = 1};
  for (uint64_t offset = 0; offset < 2; offset++) {
    KmbSubscription *worker = NULL;
    KmbPage *page = NULL;
    OK(kmb_subscription_open(c, &o, NULL, &worker, DETAIL));
    NAMES(KMB_ERR_INVALID_ARGUMENT, "unsettled", kmb_subscription_settle(worker, NULL, 0, DETAIL));
    for (int attempt = 0; attempt < 2; attempt++) {
      OK(kmb_subscription_next(worker, KMB_FOREVER, &page, DETAIL));
      CHECK(page != NULL && page->count == 1 && page->first_offset == offset);
      kmb_page_free(page);
      CHECK(OK(kmb_subscription_next(worker, 0, &page, DETAIL)) && page == NULL);
      NULLED("error_type", kmb_subscription_settle(worker, NULL, 1, DETAIL));
      OK(kmb_subscription_settle(worker, attempt == 0 ? "" : NULL, 0, DETAIL));
    }
    succeeded(q, kmb_submit_subscription_leave(worker, q, NULL, 1, NULL, DETAIL));
    OK(kmb_subscription_leave(worker, NULL, DETAIL));
    EXPECT(KMB_ERR_CLOSED, kmb_subscription_next(worker, 0, &page, DETAIL));
    OK(kmb_subscription_close(worker, DETAIL));
  }
  OK(kmb_delete_reader(c, TEXT("group"), NULL, DETAIL));
}

static void expect_batch(KmbSubscription *worker, uint64_t first_offset, size_t count) {
  KmbPage *page = NULL;
  OK(kmb_subscription_next(worker, KMB_FOREVER, &page, DETAIL));
  CHECK(page != NULL && page->first_offset == first_offset && page->count == count);
  kmb_page_free(page);
}

/* A failed batch is split, an outage does not count, and a rejected outcome settles nothing. */
static void settle_with_outcomes(KmbClient *c) {
  append_some(c, stream_for(c, "outcomes"), 2);
  KmbFilter filter = with_prefix("outcomes");
  KmbSubscribeOptions o = {.size = sizeof o,
                           .flags = KMB_SUBSCRIBE_ALL_STREAMS | KMB_SUBSCRIBE_WORKER |
                                    KMB_SUBSCRIBE_UNORDERED_STREAMS,
                           .filter = &filter,
                           .name = "group",
                           .name_len = 5,
                           .partitions = 1,
                           .max_attempts = 2,
                           .backoff_ms = 1,
                           .batch_size = KMB_DEFAULT_BATCH_SIZE};
  KmbSubscription *w = NULL;
  OK(kmb_subscription_open(c, &o, NULL, &w, DETAIL));
  NAMES(KMB_ERR_INVALID_ARGUMENT, "unsettled",
        kmb_subscription_settle_with(w, KMB_HANDLER_HANDLED, NULL, 0, DETAIL));
  expect_batch(w, 0, 2);
  NULLED("subscription", kmb_subscription_settle_with(NULL, KMB_HANDLER_HANDLED, NULL, 0, DETAIL));
  NULLED("error_type", kmb_subscription_settle_with(w, KMB_HANDLER_FAILED, NULL, 1, DETAIL));
  NOT_UTF8("error_type", kmb_subscription_settle_with(w, KMB_HANDLER_PARK, TEXT(BAD_TEXT), DETAIL));
  const uint32_t unknown[] = {KMB_HANDLER_PARK + 1, 256, UINT32_MAX};
  for (size_t i = 0; i < sizeof unknown / sizeof *unknown; i++) {
    NAMES(KMB_ERR_INVALID_ARGUMENT, "outcome",
          kmb_subscription_settle_with(w, unknown[i], NULL, 0, DETAIL));
  }
  OK(kmb_subscription_settle_with(w, KMB_HANDLER_FAILED, TEXT("Failure"), DETAIL));
  for (int outages = 0; outages < 3; outages++) {
    expect_batch(w, 0, 1);
    OK(kmb_subscription_settle_with(w, KMB_HANDLER_RETRY_LATER, NULL, 0, DETAIL));
  }
  expect_batch(w, 0, 1);
  OK(kmb_subscription_settle_with(w, KMB_HANDLER_PARK, TEXT("Poison"), DETAIL));
  expect_batch(w, 1, 1);
  OK(kmb_subscription_settle_with(w, KMB_HANDLER_HANDLED, NULL, 0, DETAIL));
  OK(kmb_subscription_leave(w, NULL, DETAIL));
  OK(kmb_subscription_close(w, DETAIL));
  EXPECT(KMB_ERR_CLOSED, kmb_subscription_settle_with(w, KMB_HANDLER_HANDLED, NULL, 0, DETAIL));
  OK(kmb_delete_reader(c, TEXT("group"), NULL, DETAIL));
}

/* A worker that asks for the next event of its page gets longer pages, and each event once. */
static void next_in_page(KmbClient *c) {
  append_some(c, stream_for(c, "paged"), 6);
  KmbFilter filter = with_prefix("paged");
  KmbSubscribeOptions o = {.size = sizeof o,
                           .flags = KMB_SUBSCRIBE_ALL_STREAMS | KMB_SUBSCRIBE_WORKER,
                           .filter = &filter,
                           .name = "group",
                           .name_len = 5};
  KmbSubscription *w = NULL;
  size_t index = 0;
  OK(kmb_subscription_open(c, &o, NULL, &w, DETAIL));
  NULLED("subscription", kmb_subscription_next_in_page(NULL, &index, DETAIL));
  NULLED("index_out", kmb_subscription_next_in_page(w, NULL, DETAIL));
  const size_t expected[] = {0, 1, 0, 1, 2, 3};
  for (size_t offset = 0; offset < sizeof expected / sizeof *expected; offset++) {
    CHECK(OK(kmb_subscription_next_in_page(w, &index, DETAIL)) && index == expected[offset]);
    if (index == 0) expect_batch(w, offset, offset + 2);
    OK(kmb_subscription_settle(w, NULL, 0, DETAIL));
  }
  OK(kmb_subscription_leave(w, NULL, DETAIL));
  OK(kmb_subscription_close(w, DETAIL));
  EXPECT(KMB_ERR_CLOSED, kmb_subscription_next_in_page(w, &index, DETAIL));
  OK(kmb_delete_reader(c, TEXT("group"), NULL, DETAIL));
}

void test_consumers(const Backend *backend) {
  const uint8_t data_class = KMB_DATA_CLASS_NON_PHI;
  KmbClient *c = client_for(backend);
  KmbQueue *q = NULL;
  OK(kmb_queue_new(false, &q, DETAIL));
  uint64_t s = succeeded(q, kmb_submit_stream_create(c, q, TEXT("consumed"), data_class, 0, NULL, 1,
                                                     NULL, DETAIL)).values[0];
  EXPECT(KMB_ERR_STREAM_EXISTS, kmb_stream_create(c, TEXT("Consumed"), data_class,
                                                  KMB_CREATE_EXACT_NAME, NULL, &s, DETAIL));
  append_some(c, s, 3);
  KmbPage *page = succeeded(q, kmb_submit_stream_read(c, q, s, NULL, NULL, 1, NULL, DETAIL)).result;
  CHECK(page != NULL && page->count == 3);
  kmb_page_free(page);
  struct_sizes(c, s);
  contradictory_options(c, s);
  cancel_commit_and_close(c, q, s);
  settle_and_leave(c, q);
  settle_with_outcomes(c);
  next_in_page(c);
  OK(kmb_client_close(c, CLOSE_TIMEOUT_MS, DETAIL));
  OK(kmb_queue_close(q, DETAIL));
}
