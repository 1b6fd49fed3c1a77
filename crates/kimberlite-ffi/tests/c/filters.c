/* Filters, followers, and the origins of their events. */
#include "ways.h"

#include <stdlib.h>

static const uint32_t ones[] = {1, 1};
static const KmbPlace start = {0, 0, 0};

static int same_place(KmbPlace a, KmbPlace b) {
  return a.position == b.position && a.stream_id == b.stream_id && a.offset == b.offset;
}

static void by_pages(Way w, uint64_t stream_id) {
  /* The reader has a copy: the filter's memory is gone before the first request. */
  KmbFilter filter = {memcpy(malloc(1), "x", 1), 1, ones, 0, 1, 0, 0};
  KmbReader *reader = NULL;
  KmbPage *page = NULL;
  Origin found[2];
  OK(kmb_reader_open(w.client, stream_id, READING(.max_events = 2, .filter = &filter), NULL,
                     &reader, DETAIL));
  free((void *)filter.text);
  OK(kmb_reader_next(reader, &page, DETAIL));
  take_page(page, found, 2);
  CHECK(found[0].after.offset == 2 && found[1].after.offset == 4);
  OK(kmb_reader_next(reader, &page, DETAIL));
  take_page(page, found, 1);
  CHECK(found[0].after.offset == 6);
  OK(kmb_reader_next(reader, &page, DETAIL));
  CHECK(page == NULL);
  OK(kmb_reader_close(reader, DETAIL));
}

static void one_stream(Way w) {
  uint64_t s = stream_for(w.client, own_name(w, "filtered"));
  uint64_t first = append_typed(w.client, s, "axbx").position;
  uint64_t second = append_typed(w.client, s, "yxc").position;
  KmbFilter filter = {TEXT("xy"), ones, 0, 2, 0, 0};
  KmbPage *page = NULL;
  KmbOrigins none;
  Origin found[7];
  if (!OK(read_filtered(w, s, 2, &filter, 10, &page, DETAIL))) return;
  CHECK(page->first_offset == 3 && page->next_offset == 7 && page->end_offset == 7);
  take_page(page, found, 3);
  CHECK(same_place(found[0].after, (KmbPlace){first, s, 4}) && found[0].data == 'x');
  CHECK(same_place(found[1].after, (KmbPlace){second, s, 5}) && found[1].data == 'y');
  CHECK(strcmp(found[2].stream, own_name(w, "filtered")) == 0 && found[2].written_by[0] != 0);
  CHECK(found[2].acting_for[0] == 0 && found[2].purpose[0] == 0);
  OK(read_filtered(w, s, 0, &(KmbFilter){0}, 10, &page, DETAIL));
  take_page(page, found, 7);
  if (!OK(read_filtered(w, s, 6, &filter, 10, &page, DETAIL))) return;
  CHECK(page->next_offset == 7);
  take_page(page, found, 0);
  by_pages(w, s);

  OK(kmb_stream_read(w.client, s, RANGE(0, 10), NULL, &page, DETAIL));
  OK(kmb_page_origins(page, &none, DETAIL));
  CHECK(none.count == 0 && none.source_count == 0 && none.text_len == 0);
  CHECK(none.offsets && none.positions && none.sources && none.stream_ids && none.text);
  NULLED("origins_out", kmb_page_origins(page, NULL, DETAIL));
  NULLED("page", kmb_page_origins(NULL, &none, DETAIL));
  kmb_page_free(page);

  KmbSubscription *subscription = NULL;
  KmbPlace place = start;
  OK(subscribe_filtered(w, s, 5, &filter, &subscription, DETAIL));
  append_typed(w.client, s, "dy");
  take_events(subscription, found, 2);
  CHECK(found[0].after.offset == 6 && found[1].after.offset == 9);
  OK(kmb_subscription_place(subscription, &place, DETAIL));
  CHECK(place.offset == 9);
  NULLED("place_out", kmb_subscription_place(subscription, NULL, DETAIL));
  OK(kmb_subscription_close(subscription, DETAIL));
}

/* Reads, readers and subscriptions with a filter say where their events are; plain ones do not. */
void test_filters(const Backend *backend) { both_ways(backend, one_stream); }

/* Every function that takes a filter refuses this one. */
static void refused(Way w, uint64_t s, KmbError number, const char *argument, KmbFilter filter) {
  KmbSubscription *subscription = NULL;
  KmbReader *reader = NULL;
  KmbPage *page = NULL;
  NAMES(number, argument, read_filtered(w, s, 0, &filter, 1, &page, DETAIL));
  NAMES(number, argument, subscribe_filtered(w, s, 0, &filter, &subscription, DETAIL));
  NAMES(number, argument, follow(w, &start, &filter, &subscription, DETAIL));
  NAMES(number, argument, open_reader(w, TEXT("never"), 0, &filter, &subscription, DETAIL));
  /* A reader may refuse it only with the first page. */
  KmbError error = kmb_reader_open(w.client, s, READING(.max_events = 1, .filter = &filter), NULL,
                                   &reader, DETAIL);
  NAMES(number, argument, error != KMB_OK ? error : kmb_reader_next(reader, &page, DETAIL));
  if (reader != NULL) OK(kmb_reader_close(reader, DETAIL));
  CHECK(subscription == NULL && page == NULL);
}

static void bad_filters(Way w) {
  uint64_t s = stream_for(w.client, "bad filters");
  const uint32_t empty[] = {0}, huge[] = {UINT32_MAX, 3};
  const uint32_t long_one[] = {KMB_LIMIT_ATTRIBUTE_BYTES + 1};
  enum { MOST = KMB_LIMIT_FILTER_VALUES };
  char text[2 * MOST + KMB_LIMIT_ATTRIBUTE_BYTES];
  uint32_t lens[2 * MOST];
  memset(text, 'x', sizeof text);
  for (size_t i = 0; i < 2 * MOST; i++) lens[i] = 1;
  const struct {
    KmbError number;
    const char *argument;
    KmbFilter filter;
  } cases[] = {
      {KMB_ERR_NULL_POINTER, "filter.text", {NULL, 1, ones, 0, 1, 0, 0}},
      {KMB_ERR_NULL_POINTER, "filter.lens", {TEXT("x"), NULL, 0, 1, 0, 0}},
      {KMB_ERR_INVALID_UTF8, "filter.text", {TEXT(BAD_TEXT), ones, 0, 1, 0, 0}},
      {KMB_ERR_INVALID_ARGUMENT, "filter.lens", {TEXT("xy"), ones, 0, 1, 0, 0}},
      {KMB_ERR_INVALID_ARGUMENT, "filter.lens", {TEXT("x"), ones, 0, 1, 1, 0}},
      {KMB_ERR_INVALID_ARGUMENT, "filter.lens", {TEXT("xy"), huge, 0, 2, 0, 0}},
      {KMB_ERR_INVALID_ARGUMENT, "filter.lens is empty", {NULL, 0, ones, 0, 0, 0, 0}},
      /* Each length would end inside the one character. */
      {KMB_ERR_INVALID_ARGUMENT, "filter.lens", {TEXT("\xc3\xa4"), ones, 0, 1, 1, 0}},
      {KMB_ERR_INVALID_ARGUMENT, "filter.prefix_len", {TEXT("x"), NULL, UINT32_MAX, 0, 0, 0}},
      {KMB_ERR_INVALID_ARGUMENT, "subjects[0]", {NULL, 0, empty, 0, 0, 1, 0}},
      {KMB_ERR_LIMIT_EXCEEDED, "types[0]", {text, long_one[0], long_one, 0, 1, 0, 0}},
      {KMB_ERR_LIMIT_EXCEEDED, "filter.text", {"x", SIZE_MAX, ones, 0, 1, 0, 0}},
      {KMB_ERR_LIMIT_EXCEEDED, "types", {TEXT("x"), ones, 0, MOST + 1, 0, 0}},
      {KMB_ERR_LIMIT_EXCEEDED, "subjects", {TEXT("x"), ones, 0, 1, UINT32_MAX, 0}},
  };
  for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
    refused(w, s, cases[i].number, cases[i].argument, cases[i].filter);
  }

  KmbSubscription *subscription = NULL;
  KmbReader *reader = NULL;
  KmbPage *page = NULL;
  KmbFilter prefix = with_prefix("a"), unknown = {.data_classes = 1u << 31};
  NAMES(KMB_ERR_INVALID_ARGUMENT, "prefix", read_filtered(w, s, 0, &prefix, 1, &page, DETAIL));
  NAMES(KMB_ERR_INVALID_ARGUMENT, "prefix",
        subscribe_filtered(w, s, 0, &prefix, &subscription, DETAIL));
  EXPECT(KMB_ERR_INVALID_DATA_CLASS, follow(w, &start, &unknown, &subscription, DETAIL));
  NAMES(KMB_ERR_INVALID_ARGUMENT, "page_events",
        kmb_reader_open(w.client, s, RANGE(0, 0), NULL, &reader, DETAIL));
  /* The id 0 does not stand for all streams. */
  EXPECT(KMB_ERR_STREAM_NOT_FOUND, read_filtered(w, 0, 0, NULL, 1, &page, DETAIL));
  EXPECT(KMB_ERR_INVALID_ARGUMENT, subscribe_filtered(w, 0, 0, NULL, &subscription, DETAIL));
  EXPECT(KMB_ERR_OFFSET_OUT_OF_RANGE, read_filtered(w, s, UINT64_MAX, NULL, 1, &page, DETAIL));
  EXPECT(KMB_ERR_OFFSET_OUT_OF_RANGE, subscribe_filtered(w, s, 1, NULL, &subscription, DETAIL));
  KmbFilter largest = {text, 2 * MOST, lens, 0, MOST, MOST, 0};
  OK(read_filtered(w, s, 0, &largest, 1, &page, DETAIL));
  kmb_page_free(page);
}

/* Wrong pointers, lengths and counts in a filter are refused by name; the largest filter passes. */
void test_bad_filters(const Backend *backend) { both_ways(backend, bad_filters); }

static void many_streams(Way w) {
  uint64_t a = stream_for(w.client, own_name(w, "followed a"));
  uint64_t b = stream_for(w.client, own_name(w, "followed b"));
  uint64_t first = append_typed(w.client, b, "p").position;
  append_typed(w.client, stream_for(w.client, "not followed"), "-");
  uint64_t second = append_typed(w.client, a, "qr").position;
  KmbFilter filter = with_prefix(own_name(w, "FOLLOWED"));
  KmbSubscription *all = NULL, *within = NULL, *resumed = NULL, *from_now = NULL;
  KmbPlace place = start, now = {KMB_FROM_NOW, 0, 0}, future = {KMB_FROM_NOW - 1, 0, 0};
  Origin found[3];
  OK(follow(w, &start, &filter, &all, DETAIL));
  take_events(all, found, 3);
  CHECK(same_place(found[0].after, (KmbPlace){first, b, 1}) && found[0].data == 'p');
  CHECK(same_place(found[1].after, (KmbPlace){second, a, 1}) && found[1].data == 'q');
  OK(follow(w, &found[1].after, &filter, &within, DETAIL));
  take_events(within, found, 1);
  CHECK(found[0].data == 'r');
  OK(kmb_subscription_place(all, &place, DETAIL));
  OK(follow(w, &place, &filter, &resumed, DETAIL));
  OK(follow(w, &now, &filter, &from_now, DETAIL));
  OK(kmb_subscription_place(from_now, &place, DETAIL));
  CHECK(place.position > second && place.position != KMB_FROM_NOW);
  EXPECT(KMB_ERR_OFFSET_OUT_OF_RANGE, follow(w, &future, &filter, &all, DETAIL));
  KmbSubscription *from_start = NULL;
  OK(follow(w, NULL, &filter, &from_start, DETAIL));
  take_events(from_start, found, 3);
  CHECK(found[0].data == 'p');
  OK(kmb_subscription_close(from_start, DETAIL));

  append_typed(w.client, stream_for(w.client, own_name(w, "followed later")), "s");
  KmbSubscription *followers[] = {all, within, resumed, from_now};
  for (size_t i = 0; i < sizeof followers / sizeof followers[0]; i++) {
    take_events(followers[i], found, 1);
    CHECK(found[0].data == 's' && strcmp(found[0].stream, own_name(w, "followed later")) == 0);
    OK(kmb_subscription_close(followers[i], DETAIL));
  }
}

/* Followers from the start, a place and now get the same events, also those of a new stream. */
void test_follow(const Backend *backend) { both_ways(backend, many_streams); }
