#include "ways.h"

#include <stdio.h>

#define TAG 1

void both_ways(const Backend *backend, void (*test)(Way way)) {
  for (int is_submitted = 0; is_submitted < 2; is_submitted++) {
    Way way = {client_for(backend), NULL, is_submitted, NULL};
    KmbCompletion left;
    size_t count = 0;
    OK(kmb_queue_new(false, &way.queue, DETAIL));
    test(way);
    OK(kmb_client_close(way.client, CLOSE_TIMEOUT_MS, DETAIL));
    /* A submission that was refused has no completion. */
    OK(kmb_queue_poll(way.queue, &left, 1, 0, &count, DETAIL));
    CHECK(count == 0);
    OK(kmb_queue_close(way.queue, DETAIL));
  }
}

Way by_client(Way way, KmbClient *client) {
  way.client = client;
  return way;
}

Way by_queue(Way way, KmbQueue *queue) {
  way.queue = queue;
  return way;
}

const char *own_name(Way way, const char *name) {
  static char own[64];
  snprintf(own, sizeof own, "%s %s", way.is_submitted ? "submitted" : "blocking", name);
  return own;
}

/* Waits for a submitted operation. `out` points to a pointer, or is NULL if there is no result. */
static KmbError awaited(Way way, uint32_t kind, void *out, KmbDetail **detail, KmbError submitted) {
  if (submitted != KMB_OK) return submitted;
  KmbCompletion completion = completion_of(way.queue, TAG);
  CHECK(completion.kind == kind);
  CHECK((completion.result != NULL) == (completion.error == KMB_OK && out != NULL));
  if (completion.result != NULL && out != NULL) {
    memcpy(out, &completion.result, sizeof completion.result);
  }
  *detail = completion.detail;
  return completion.error;
}

KmbError transact(Way w, Transaction t, KmbTransacted **out, KmbDetail **detail) {
  const uint8_t *data = (const uint8_t *)t.data;
  KmbAppendOptions options = *KEYED(t.producer_id, t.sequence);
  if (t.producer_id == 0 && t.sequence == 0) options.flags = 0;
  options.attributes = t.attributes;
  if (!w.is_submitted) {
    return kmb_transact_with(w.client, t.parts, t.append_count, t.unchanged_count, data, t.data_len,
                             t.lens, &options, w.call, out, detail);
  }
  return awaited(w, KMB_COMPLETION_TRANSACT, out, detail,
                 kmb_submit_transact_with(w.client, w.queue, t.parts, t.append_count,
                                          t.unchanged_count, data, t.data_len, t.lens, &options,
                                          w.call, TAG, NULL, detail));
}

/* Unlike NULL, an empty filter gives the events of one stream their origins. */
static const KmbFilter ANY_EVENT = {0};

KmbError read_filtered(Way w, uint64_t stream_id, uint64_t from, const KmbFilter *filter,
                       uint64_t max_events, KmbPage **out, KmbDetail **detail) {
  const KmbReadOptions *options = READING(.from_offset = from, .max_events = max_events,
                                          .filter = filter ? filter : &ANY_EVENT);
  if (!w.is_submitted) return kmb_stream_read(w.client, stream_id, options, w.call, out, detail);
  return awaited(
      w, KMB_COMPLETION_READ_PAGE, out, detail,
      kmb_submit_stream_read(w.client, w.queue, stream_id, options, w.call, TAG, NULL, detail));
}

static KmbError subscribe(Way w, const KmbSubscribeOptions *options, KmbSubscription **out,
                          KmbDetail **detail) {
  if (!w.is_submitted) return kmb_subscription_open(w.client, options, w.call, out, detail);
  return awaited(
      w, KMB_COMPLETION_SUBSCRIBE, out, detail,
      kmb_submit_subscription_open(w.client, w.queue, options, w.call, TAG, NULL, detail));
}

KmbError subscribe_filtered(Way w, uint64_t stream_id, uint64_t from, const KmbFilter *filter,
                            KmbSubscription **out, KmbDetail **detail) {
  const KmbSubscribeOptions *options = SUBSCRIBING(.stream_id = stream_id, .from_offset = from,
                                                   .filter = filter ? filter : &ANY_EVENT);
  return subscribe(w, options, out, detail);
}

KmbError follow(Way w, const KmbPlace *from, const KmbFilter *filter, KmbSubscription **out,
                KmbDetail **detail) {
  const KmbSubscribeOptions *options =
      SUBSCRIBING(.flags = KMB_SUBSCRIBE_ALL_STREAMS, .from = from, .filter = filter);
  return subscribe(w, options, out, detail);
}

KmbError open_reader(Way w, const char *name, size_t name_len, uint64_t from,
                     const KmbFilter *filter, KmbSubscription **out, KmbDetail **detail) {
  const KmbPlace place = {.position = from};
  const KmbSubscribeOptions *options =
      SUBSCRIBING(.flags = KMB_SUBSCRIBE_ALL_STREAMS, .from = &place, .filter = filter,
                  .name = name, .name_len = name_len);
  return subscribe(w, options, out, detail);
}

KmbError commit(Way w, KmbSubscription *reader, const KmbPlace *place, KmbDetail **detail) {
  if (!w.is_submitted) return kmb_named_reader_commit(reader, place, w.call, detail);
  return awaited(w, KMB_COMPLETION_COMMIT_READER, NULL, detail,
                 kmb_submit_named_reader_commit(reader, w.queue, place, w.call, TAG, NULL, detail));
}

KmbError list_readers(Way w, KmbReaderList **out, KmbDetail **detail) {
  if (!w.is_submitted) return kmb_list_readers(w.client, w.call, out, detail);
  return awaited(w, KMB_COMPLETION_LIST_READERS, out, detail,
                 kmb_submit_list_readers(w.client, w.queue, w.call, TAG, NULL, detail));
}

KmbError delete_reader(Way w, const char *name, size_t name_len, KmbDetail **detail) {
  if (!w.is_submitted) return kmb_delete_reader(w.client, name, name_len, w.call, detail);
  return awaited(
      w, KMB_COMPLETION_DELETE_READER, NULL, detail,
      kmb_submit_delete_reader(w.client, w.queue, name, name_len, w.call, TAG, NULL, detail));
}

KmbAppended append_typed(KmbClient *client, uint64_t stream_id, const char *letters) {
  char data[32];
  uint32_t lens[sizeof data];
  KmbAppended appended = {0};
  size_t count = strlen(letters);
  snprintf(data, sizeof data, "%s%s", letters, letters);
  for (size_t i = 0; i < sizeof data; i++) lens[i] = 1;
  OK(kmb_stream_append(client, stream_id, (const uint8_t *)data, 2 * count, lens, count,
                       APPENDING(.attributes = 1u << KMB_ATTRIBUTE_TYPE), NULL, &appended, DETAIL));
  return appended;
}

KmbFilter with_prefix(const char *prefix) {
  size_t len = strlen(prefix);
  return (KmbFilter){.text = prefix, .text_len = len, .prefix_len = (uint32_t)len};
}

static Origin origin_of(const KmbPage *page, const KmbOrigins *found, size_t index) {
  size_t source = found->sources[index];
  Origin origin = {
      .data = (char)page->data[page->ends[index] - page->lens[index]],
      .after = {found->positions[index], found->stream_ids[source], found->offsets[index] + 1},
  };
  char *texts[] = {origin.stream, origin.written_by, origin.acting_for, origin.purpose};
  for (size_t t = 0, at = 4 * source; t < 4; t++, at++) {
    uint32_t start = at == 0 ? 0 : found->text_ends[at - 1];
    snprintf(texts[t], sizeof origin.stream, "%.*s", (int)(found->text_ends[at] - start),
             (const char *)found->text + start);
  }
  CHECK(source < found->source_count);
  CHECK(found->text_ends[4 * found->source_count - 1] == found->text_len);
  return origin;
}

void take_page(KmbPage *page, Origin *origins, size_t count) {
  KmbOrigins found = {0};
  memset(origins, 0, count * sizeof *origins);
  if (OK(kmb_page_origins(page, &found, DETAIL))) {
    CHECK(page->count == count && found.count == count);
    for (size_t i = 0; i < count && i < found.count; i++) origins[i] = origin_of(page, &found, i);
  }
  kmb_page_free(page);
}

void take_events(KmbSubscription *subscription, Origin *origins, size_t count) {
  memset(origins, 0, count * sizeof *origins);
  while (count > 0) {
    KmbPage *page = NULL;
    if (!OK(kmb_subscription_next(subscription, 60000, &page, DETAIL)) || !CHECK(page)) return;
    size_t taken = page->count < count ? page->count : count;
    take_page(page, origins, taken);
    origins += taken;
    count -= taken;
  }
}

KmbError invoke(Way way, uint32_t number, const uint8_t *data, size_t len, KmbRecord **out,
                KmbDetail **detail) {
  if (!way.is_submitted) return kmb_invoke(way.client, number, data, len, way.call, out, detail);
  return awaited(
      way, KMB_COMPLETION_INVOKE, out, detail,
      kmb_submit_invoke(way.client, way.queue, number, data, len, way.call, TAG, NULL, detail));
}
