/* Named readers: their place, their one owner, and every way in which an owner can end. */
#include "ways.h"

#include <poll.h>

#define NAME TEXT("billing")

/* The only reader's description, without its texts. */
static KmbReaderInfo only_reader(Way w) {
  KmbReaderList *list = NULL;
  KmbReaderInfo info = {0};
  if (OK(list_readers(w, &list, DETAIL)) && CHECK(list->count == 1)) {
    info = list->readers[0];
    CHECK(strcmp(info.name, "billing") == 0 && info.name_len == strlen(info.name));
    CHECK(info.principal_len > 0 && info.principal_len == strlen(info.principal));
    CHECK(info.reserved == 0);
  }
  kmb_reader_list_free(list);
  return info;
}

static void keeps_its_place(Way w) {
  uint64_t s = stream_for(w.client, own_name(w, "billed"));
  uint64_t position = append_typed(w.client, s, "abc").position;
  KmbFilter filter = with_prefix(own_name(w, "billed"));
  KmbSubscription *reader = NULL, *plain = NULL;
  Origin found[3];
  OK(open_reader(w, NAME, 0, &filter, &reader, DETAIL));
  NAMES(KMB_ERR_INVALID_ARGUMENT, "beyond", commit(w, reader, &(KmbPlace){position, s, 1}, DETAIL));
  take_events(reader, found, 3);
  OK(commit(w, reader, &found[1].after, DETAIL));
  OK(commit(w, reader, &found[0].after, DETAIL));
  NULLED("place", commit(w, reader, NULL, DETAIL));
  KmbReaderInfo info = only_reader(w);
  CHECK(info.position == position && info.stream_id == s && info.offset == 2);
  CHECK(info.lag_events == 1);
  OK(kmb_subscription_close(reader, DETAIL));

  /* Only a new reader begins where the caller says. */
  OK(open_reader(w, NAME, KMB_FROM_NOW, &filter, &reader, DETAIL));
  take_events(reader, found, 1);
  CHECK(found[0].data == 'c');
  OK(delete_reader(w, NAME, DETAIL));
  EXPECT(KMB_ERR_READER_TAKEN, commit(w, reader, &found[0].after, DETAIL));
  OK(delete_reader(w, NAME, DETAIL));
  OK(kmb_subscription_close(reader, DETAIL));
  OK(kmb_subscription_open(w.client, STREAM_FROM(s, 0), NULL, &plain, DETAIL));
  NAMES(KMB_ERR_INVALID_ARGUMENT, "named reader", commit(w, plain, &(KmbPlace){0}, DETAIL));
  OK(kmb_subscription_close(plain, DETAIL));
}

static void bad_names(Way w) {
  char text[KMB_LIMIT_ATTRIBUTE_BYTES + 1];
  memset(text, 'x', sizeof text);
  const struct {
    KmbError number;
    const char *name;
    size_t len;
  } cases[] = {
      {KMB_ERR_NULL_POINTER, NULL, 1},         {KMB_ERR_INVALID_UTF8, TEXT(BAD_TEXT)},
      {KMB_ERR_INVALID_ARGUMENT, "", 0},       {KMB_ERR_LIMIT_EXCEEDED, text, sizeof text},
      {KMB_ERR_LIMIT_EXCEEDED, "x", SIZE_MAX},
  };
  KmbSubscription *reader = NULL;
  KmbReaderList *list = NULL;
  for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
    const char *name = cases[i].name;
    NAMES(cases[i].number, "name", open_reader(w, name, cases[i].len, 0, NULL, &reader, DETAIL));
    NAMES(cases[i].number, "name", delete_reader(w, name, cases[i].len, DETAIL));
  }
  NAMES(KMB_ERR_OFFSET_OUT_OF_RANGE, "from_position",
        open_reader(w, NAME, KMB_FROM_NOW - 1, NULL, &reader, DETAIL));
  OK(list_readers(w, &list, DETAIL));
  CHECK(reader == NULL && list != NULL && list->count == 0);
  kmb_reader_list_free(list);
  kmb_reader_list_free(NULL);
}

/* A reader goes on after its last commit until it is deleted, and a refused one leaves no trace. */
void test_named_readers(const Backend *backend) {
  both_ways(backend, keeps_its_place);
  both_ways(backend, bad_names);
}

static uint64_t submit_open(KmbClient *client, KmbQueue *queue) {
  uint64_t operation = 0;
  OK(kmb_submit_subscription_open(client, queue, NEW_READER(NAME), NULL, 1, &operation, DETAIL));
  return operation;
}

static void ends_with(KmbQueue *queue, KmbError error) {
  KmbCompletion completion = completion_of(queue, 1);
  CHECK(completion.error == error);
  kmb_completion_free(&completion);
}

/* Whoever waits for a reader can stop, and an owner that nobody holds does not keep it. If one did,
   the library would renew its lease for ever, and the next open would fail. */
void test_reader_owners(const Backend *backend) {
  Way w = {client_for(backend), NULL, 0, NULL};
  KmbClient *standby = client_for(backend);
  KmbSubscription *owner = NULL;
  OK(kmb_queue_new(true, &w.queue, DETAIL));
  OK(open_reader(w, NAME, KMB_FROM_NOW, NULL, &owner, DETAIL));
  OK(kmb_cancel(submit_open(standby, w.queue), DETAIL));
  ends_with(w.queue, KMB_ERR_CANCELLED);
  submit_open(standby, w.queue);
  OK(kmb_client_close(standby, CLOSE_TIMEOUT_MS, DETAIL));
  ends_with(w.queue, KMB_ERR_CLOSED);

  /* This one gets the reader, and loses it when its completion is freed. */
  submit_open(w.client, w.queue);
  OK(kmb_subscription_close(owner, DETAIL));
  ends_with(w.queue, KMB_OK);

  /* This one loses it when its queue is closed with the completion in it. */
  struct pollfd wait = {-1, POLLIN, 0};
  OK(kmb_queue_fd(w.queue, &wait.fd, DETAIL));
  submit_open(w.client, w.queue);
  CHECK(poll(&wait, 1, 60000) == 1);
  OK(kmb_queue_close(w.queue, DETAIL));

  OK(open_reader(w, NAME, KMB_FROM_NOW, NULL, &owner, DETAIL));
  OK(delete_reader(w, NAME, DETAIL));
  OK(kmb_subscription_close(owner, DETAIL));
  OK(kmb_client_close(w.client, CLOSE_TIMEOUT_MS, DETAIL));
}
