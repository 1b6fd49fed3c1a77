/* Transactions, filters, followers and named readers with wrong handles and abandoned results. */
#include "ways.h"

static const uint32_t one = 1;
static const KmbPlace now = {KMB_FROM_NOW, 0, 0}, start = {0, 0, 0};

/* Every function that takes a client and has both forms fails, and writes nothing. */
static void all_fail(Way w, KmbError number, const char *argument) {
  KmbStreamPart part = {1, KMB_ANY_OFFSET, 1};
  Transaction t = {&part, 1, 0, TEXT("x"), &one, 0, 0, 0};
  KmbSubscription *subscription = NULL;
  KmbTransacted *done = NULL;
  KmbReaderList *list = NULL;
  KmbPage *page = NULL;
  NAMES(number, argument, transact(w, t, &done, DETAIL));
  NAMES(number, argument, read_filtered(w, 1, 0, NULL, 1, &page, DETAIL));
  NAMES(number, argument, subscribe_filtered(w, 1, 0, NULL, &subscription, DETAIL));
  NAMES(number, argument, follow(w, &now, NULL, &subscription, DETAIL));
  NAMES(number, argument, open_reader(w, TEXT("n"), 0, NULL, &subscription, DETAIL));
  NAMES(number, argument, list_readers(w, &list, DETAIL));
  NAMES(number, argument, delete_reader(w, TEXT("n"), DETAIL));
  CHECK(subscription == NULL && done == NULL && list == NULL && page == NULL);
}

static void wrong_handle(Way w, KmbError number, KmbClient *client, KmbSubscription *subscription) {
  KmbClient *acting = NULL;
  KmbReader *reader = NULL;
  KmbPlace place = start;
  all_fail(by_client(w, client), number, "client");
  NAMES(number, "client", kmb_client_acting_for(client, TEXT("u"), NULL, 0, &acting, DETAIL));
  NAMES(number, "client", kmb_reader_open(client, 1, RANGE(0, 1), NULL, &reader, DETAIL));
  NAMES(number, "subscription", kmb_subscription_place(subscription, &place, DETAIL));
  NAMES(number, "subscription", commit(w, subscription, &place, DETAIL));
  CHECK(acting == NULL && reader == NULL);
}

static void null_outputs(Way w) {
  KmbStreamPart part = {1, KMB_ANY_OFFSET, 1};
  Transaction t = {&part, 1, 0, TEXT("x"), &one, 0, 0, 0};
  NULLED("transacted_out", transact(w, t, NULL, DETAIL));
  NULLED("page_out", read_filtered(w, 1, 0, NULL, 1, NULL, DETAIL));
  NULLED("subscription_out", subscribe_filtered(w, 1, 0, NULL, NULL, DETAIL));
  NULLED("subscription_out", follow(w, &now, NULL, NULL, DETAIL));
  NULLED("subscription_out", open_reader(w, TEXT("n"), 0, NULL, NULL, DETAIL));
  NULLED("list_out", list_readers(w, NULL, DETAIL));
  NULLED("reader_out", kmb_reader_open(w.client, 1, RANGE(0, 1), NULL, NULL, DETAIL));
}

static void wrong_handles(Way w) {
  KmbClient *stale = NULL;
  KmbSubscription *follower = NULL;
  KmbQueue *closed = NULL;
  OK(follow(w, &now, NULL, &follower, DETAIL));
  if (w.is_submitted) {
    OK(kmb_queue_new(false, &closed, DETAIL));
    OK(kmb_queue_close(closed, DETAIL));
    all_fail(by_queue(w, NULL), KMB_ERR_NULL_POINTER, "queue");
    all_fail(by_queue(w, closed), KMB_ERR_CLOSED, "queue");
    NULLED("queue", commit(by_queue(w, NULL), follower, &start, DETAIL));
    NAMES(KMB_ERR_CLOSED, "queue", commit(by_queue(w, closed), follower, &start, DETAIL));
  } else {
    null_outputs(w);
  }
  Way reserved = w;
  reserved.call = &(KmbCallOptions){.reserved = 1};
  all_fail(reserved, KMB_ERR_INVALID_ARGUMENT, "reserved");
  NAMES(KMB_ERR_INVALID_ARGUMENT, "reserved", commit(reserved, follower, &start, DETAIL));

  wrong_handle(w, KMB_ERR_NULL_POINTER, NULL, NULL);
  wrong_handle(w, KMB_ERR_INVALID_ARGUMENT, (KmbClient *)follower, (KmbSubscription *)w.client);
  OK(kmb_client_acting_for(w.client, TEXT("u"), NULL, 0, &stale, DETAIL));
  kmb_client_disconnect(stale);
  OK(kmb_subscription_close(follower, DETAIL));
  wrong_handle(w, KMB_ERR_CLOSED, stale, follower);

  /* This handle is valid, but the connections behind it are gone. */
  KmbClient *orphan = NULL;
  OK(kmb_client_acting_for(w.client, TEXT("u"), NULL, 0, &orphan, DETAIL));
  OK(kmb_client_close(w.client, CLOSE_TIMEOUT_MS, DETAIL));
  all_fail(by_client(w, orphan), KMB_ERR_CLOSED, "closed");
  kmb_client_disconnect(orphan);
}

/* A handle that is NULL, stale or of another type is refused by name, as is a missing output. */
void test_wrong_handles(const Backend *backend) { both_ways(backend, wrong_handles); }

enum { OPERATIONS = 8 };

/* Submits one operation of each kind; each has the tag 1. */
static void submit_all(KmbClient *c, KmbQueue *q, uint64_t s, KmbSubscription *reader,
                       uint64_t *ops) {
  KmbStreamPart part = {s, KMB_ANY_OFFSET, 1};
  OK(kmb_submit_transact_with(c, q, &part, 1, 0, (const uint8_t *)"x", 1, &one, NULL, NULL, 1,
                              ops++, DETAIL));
  OK(kmb_submit_stream_read(c, q, s, READING(.max_events = 10, .filter = &(KmbFilter){0}), NULL, 1,
                            ops++, DETAIL));
  OK(kmb_submit_subscription_open(c, q, SUBSCRIBING(.stream_id = s, .filter = &(KmbFilter){0}),
                                  NULL, 1, ops++, DETAIL));
  OK(kmb_submit_subscription_open(
      c, q, SUBSCRIBING(.flags = KMB_SUBSCRIBE_ALL_STREAMS, .from = &now), NULL, 1, ops++, DETAIL));
  OK(kmb_submit_subscription_open(c, q, NEW_READER(TEXT("abandoned")), NULL, 1, ops++, DETAIL));
  OK(kmb_submit_named_reader_commit(reader, q, &start, NULL, 1, ops++, DETAIL));
  OK(kmb_submit_list_readers(c, q, NULL, 1, ops++, DETAIL));
  OK(kmb_submit_delete_reader(c, q, TEXT("nobody"), NULL, 1, ops++, DETAIL));
}

/* Each operation completes once, cancelled or not, and what nobody takes is freed with its
   completion or its queue; the sanitizer and Valgrind would report a leak. */
void test_abandoned(const Backend *backend) {
  enum { FREED, CANCELLED, QUEUE_CLOSED, FATES };
  KmbClient *client = client_for(backend);
  uint64_t s = stream_for(client, "abandoned");
  KmbSubscription *reader = NULL;
  OK(kmb_subscription_open(client, NEW_READER(TEXT("held")), NULL, &reader, DETAIL));
  for (int fate = 0; fate < FATES; fate++) {
    KmbQueue *queue = NULL;
    uint64_t operations[OPERATIONS] = {0};
    OK(kmb_queue_new(false, &queue, DETAIL));
    submit_all(client, queue, s, reader, operations);
    for (int i = 0; i < OPERATIONS && fate == CANCELLED; i++) OK(kmb_cancel(operations[i], DETAIL));
    for (int left = OPERATIONS; left > 0 && fate != QUEUE_CLOSED; left--) {
      KmbCompletion ended = completion_of(queue, 1);
      int index = 0;
      while (index < OPERATIONS && operations[index] != ended.operation) index++;
      if (CHECK(index < OPERATIONS)) operations[index] = 0;
      CHECK(ended.error == KMB_OK || (fate == CANCELLED && ended.error == KMB_ERR_CANCELLED));
      kmb_completion_free(&ended);
    }
    OK(kmb_queue_close(queue, DETAIL));
  }
  OK(kmb_subscription_close(reader, DETAIL));
  OK(kmb_client_close(client, CLOSE_TIMEOUT_MS, DETAIL));
}
