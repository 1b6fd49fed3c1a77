/* Transactions: what they append, what they refuse, and how a cancelled one is settled. */
#include "ways.h"

static const uint32_t ones[] = {1, 1, 1, 1, 1, 1};

static uint64_t next_offset(KmbClient *client, uint64_t stream_id) {
  KmbStreamList *list = NULL;
  if (!OK(kmb_stream_info(client, stream_id, NULL, &list, DETAIL))) return UINT64_MAX;
  uint64_t offset = list->streams[0].next_offset;
  kmb_stream_list_free(list);
  return offset;
}

static void together(Way w) {
  uint64_t a = stream_for(w.client, own_name(w, "together a"));
  uint64_t b = stream_for(w.client, own_name(w, "together b"));
  uint64_t c = stream_for(w.client, own_name(w, "together c"));
  append_some(w.client, b, 5);
  KmbStreamPart parts[] = {{b, 5, 2}, {a, KMB_ANY_OFFSET, 1}, {c, 0, 0}};
  Transaction t = {parts, 2, 1, TEXT("xyzXYZ"), ones, 1u << KMB_ATTRIBUTE_TYPE, 0, 1};
  KmbTransacted *done = NULL, *again = NULL;
  OK(kmb_open_producer(w.client, NULL, &t.producer_id, DETAIL));
  if (!OK(transact(w, t, &done, DETAIL)) || !OK(transact(w, t, &again, DETAIL))) return;
  CHECK(done->count == 2 && done->first_offsets[0] == 5 && done->first_offsets[1] == 0);
  CHECK(again->count == 2 && again->first_offsets[0] == 5 && again->position == done->position);

  KmbPage *page = NULL;
  KmbFilter filter = {TEXT("Z"), ones, 0, 1, 0, 0};
  Origin found;
  if (!OK(read_filtered(w, a, 0, &filter, 10, &page, DETAIL))) return;
  CHECK(page->count == 1 && page->timestamps[0] == done->timestamp_ns);
  take_page(page, &found, 1);
  CHECK(found.data == 'z' && found.after.position == done->position);
  kmb_transacted_free(done);
  kmb_transacted_free(again);
  kmb_transacted_free(NULL);

  /* The stream that has moved on tells where it ends, be it in an append or in a condition. */
  done = NULL;
  t.producer_id = t.sequence = 0;
  EXPECT(KMB_ERR_OFFSET_MISMATCH, transact(w, t, &done, DETAIL));
  CHECK(last_detail != NULL && last_detail->value == 7);
  parts[0].offset = 7;
  append_some(w.client, c, 3);
  NAMES(KMB_ERR_OFFSET_MISMATCH, "unchanged", transact(w, t, &done, DETAIL));
  CHECK(last_detail != NULL && last_detail->value == 3);
  CHECK(done == NULL && next_offset(w.client, a) == 1 && next_offset(w.client, b) == 7);
}

/* All or nothing, at one position, and once for a key. */
void test_transact(const Backend *backend) { both_ways(backend, together); }

/* A transaction that would succeed is refused after one change. */
#define REFUSED(number, argument, change)                                                          \
  do {                                                                                             \
    KmbStreamPart parts[] = {{a, 0, 1}, {b, 0, 1}, {b, 0, 0}};                                     \
    Transaction t = {parts, 2, 1, TEXT("xy"), ones, 0, 0, 0};                                      \
    change;                                                                                        \
    NAMES(KMB_ERR_##number, argument, transact(w, t, &done, DETAIL));                              \
  } while (0)

static void refusals(Way w) {
  uint64_t a = stream_for(w.client, own_name(w, "refused a"));
  uint64_t b = stream_for(w.client, own_name(w, "refused b"));
  KmbTransacted *done = NULL;
  REFUSED(NULL_POINTER, "parts", t.parts = NULL);
  REFUSED(NULL_POINTER, "data", t.data = NULL);
  REFUSED(NULL_POINTER, "lens", t.lens = NULL);
  REFUSED(INVALID_ARGUMENT, "appends", (t.append_count = 0, t.unchanged_count = 0));
  REFUSED(INVALID_ARGUMENT, "append 1", parts[1].count = 0);
  REFUSED(INVALID_ARGUMENT, "two appends", parts[1].stream_id = a);
  REFUSED(INVALID_ARGUMENT, "condition", parts[2].count = 1);
  REFUSED(INVALID_ARGUMENT, "condition 0", parts[2].offset = KMB_ANY_OFFSET);
  REFUSED(INVALID_ARGUMENT, "", t.data_len = 1);
  REFUSED(INVALID_ARGUMENT, "", parts[0].count = 2);
  REFUSED(INVALID_ARGUMENT, "attributes", t.attributes = 1u << 31);
  REFUSED(INVALID_ARGUMENT, "producer", t.sequence = 1);
  REFUSED(INVALID_ARGUMENT, "sequence", t.producer_id = 1);
  REFUSED(STREAM_NOT_FOUND, "", parts[2].stream_id = 1u << 30);
  /* Counts are judged before anything is read, also those whose sum or low bits look harmless. */
  REFUSED(LIMIT_EXCEEDED, "appends", t.append_count = KMB_LIMIT_TRANSACTION_STREAMS);
  REFUSED(LIMIT_EXCEEDED, "appends", t.append_count = SIZE_MAX);
  REFUSED(LIMIT_EXCEEDED, "conditions", t.unchanged_count = SIZE_MAX);
  REFUSED(LIMIT_EXCEEDED, "events", parts[0].count = KMB_LIMIT_BATCH_EVENTS);
  REFUSED(LIMIT_EXCEEDED, "events", parts[0].count = UINT64_MAX);
  REFUSED(LIMIT_EXCEEDED, "events", parts[0].count = ((uint64_t)1 << 32) + 1);
  REFUSED(INVALID_ARGUMENT, "data", t.data_len = SIZE_MAX);
  CHECK(done == NULL && next_offset(w.client, a) == 0 && next_offset(w.client, b) == 0);

  KmbStreamPart most[KMB_LIMIT_TRANSACTION_STREAMS] = {{a, 0, 1}};
  for (size_t i = 1; i < KMB_LIMIT_TRANSACTION_STREAMS; i++) most[i].stream_id = b;
  Transaction t = {most, 1, KMB_LIMIT_TRANSACTION_STREAMS - 1, TEXT("x"), ones, 0, 0, 0};
  OK(transact(w, t, &done, DETAIL));
  kmb_transacted_free(done);
}

/* Wrong pointers, counts and lengths append nothing, and the largest transaction passes. */
void test_bad_transactions(const Backend *backend) { both_ways(backend, refusals); }

/* A sent transaction that is cancelled gives its key, which settles it: it happened once. */
void test_cancel_transactions(const Backend *backend) {
  Way w = {client_for(backend), NULL, 0, NULL};
  uint64_t a = stream_for(w.client, "cancelled a"), b = stream_for(w.client, "cancelled b");
  KmbStreamPart parts[] = {{a, KMB_ANY_OFFSET, 1}, {b, KMB_ANY_OFFSET, 1}};
  uint64_t happened = 0;
  OK(kmb_queue_new(false, &w.queue, DETAIL));
  for (uint64_t tag = 0; tag < 40; tag++) {
    uint64_t operation = 0;
    OK(kmb_submit_transact_with(w.client, w.queue, parts, 2, 0, (const uint8_t *)"xy", 2, ones,
                                NULL, NULL, tag, &operation, DETAIL));
    OK(kmb_cancel(operation, DETAIL));
    KmbCompletion ended = completion_of(w.queue, tag);
    CHECK(ended.operation == operation);
    CHECK(ended.error == KMB_OK || ended.error == KMB_ERR_CANCELLED);
    if (ended.error == KMB_OK) happened++;
    if (ended.detail != NULL && (ended.detail->flags & KMB_DETAIL_OUTCOME_UNKNOWN)) {
      Transaction t = {parts, 2, 0, TEXT("xy"), ones, 0, ended.detail->key_producer_id,
                       ended.detail->key_sequence};
      KmbTransacted *settled = NULL;
      OK(transact(w, t, &settled, DETAIL));
      kmb_transacted_free(settled);
      happened++;
    }
    kmb_completion_free(&ended);
  }
  CHECK(next_offset(w.client, a) == happened && next_offset(w.client, b) == happened);
  OK(kmb_queue_close(w.queue, DETAIL));
  OK(kmb_client_close(w.client, CLOSE_TIMEOUT_MS, DETAIL));
}
