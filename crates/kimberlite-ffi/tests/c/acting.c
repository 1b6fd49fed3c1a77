/* Clients that act for a person: what they record, and how long they last. */
#include "ways.h"

static KmbClient *acting_for(KmbClient *client, const char *user, const char *purpose) {
  KmbClient *acting = NULL;
  OK(kmb_client_acting_for(client, user, strlen(user), purpose, strlen(purpose), &acting, DETAIL));
  return acting;
}

static void records(Way w) {
  uint64_t s = stream_for(w.client, own_name(w, "acted"));
  KmbClient *lee = acting_for(w.client, "dr-lee", "treatment"), *ann = acting_for(lee, "ann", "");
  KmbStreamPart part = {s, KMB_ANY_OFFSET, 1};
  const uint32_t one = 1;
  KmbSubscription *subscription = NULL;
  KmbTransacted *done = NULL;
  Origin found[3];
  OK(subscribe_filtered(by_client(w, lee), s, 0, NULL, &subscription, DETAIL));
  OK(transact(by_client(w, lee), (Transaction){&part, 1, 0, TEXT("x"), &one, 0, 0, 0}, &done,
              DETAIL));
  kmb_transacted_free(done);

  /* Closing it, in either form, ends only its handle. */
  if (w.is_submitted) {
    OK(kmb_submit_close(lee, w.queue, CLOSE_TIMEOUT_MS, 1, NULL, DETAIL));
    CHECK(completion_of(w.queue, 1).error == KMB_OK);
  } else {
    OK(kmb_client_close(lee, CLOSE_TIMEOUT_MS, DETAIL));
  }
  append_some(ann, s, 1);
  kmb_client_disconnect(ann);
  append_some(w.client, s, 1);
  take_events(subscription, found, 3);
  CHECK(strcmp(found[0].acting_for, "dr-lee") == 0 && strcmp(found[0].purpose, "treatment") == 0);
  CHECK(strcmp(found[1].acting_for, "ann") == 0 && found[1].purpose[0] == 0);
  CHECK(found[2].acting_for[0] == 0 && strcmp(found[0].written_by, found[2].written_by) == 0);
  OK(kmb_subscription_close(subscription, DETAIL));
}

static void refusals(KmbClient *c) {
  char text[KMB_LIMIT_ATTRIBUTE_BYTES + 1];
  KmbClient *a = NULL;
  memset(text, 'x', sizeof text);
  NULLED("user", kmb_client_acting_for(c, NULL, 1, NULL, 0, &a, DETAIL));
  NULLED("purpose", kmb_client_acting_for(c, TEXT("u"), NULL, 1, &a, DETAIL));
  NULLED("client_out", kmb_client_acting_for(c, TEXT("u"), NULL, 0, NULL, DETAIL));
  NOT_UTF8("user", kmb_client_acting_for(c, TEXT(BAD_TEXT), NULL, 0, &a, DETAIL));
  NOT_UTF8("purpose", kmb_client_acting_for(c, TEXT("u"), TEXT(BAD_TEXT), &a, DETAIL));
  NAMES(KMB_ERR_INVALID_ARGUMENT, "user", kmb_client_acting_for(c, NULL, 0, TEXT("p"), &a, DETAIL));
  NAMES(KMB_ERR_LIMIT_EXCEEDED, "user",
        kmb_client_acting_for(c, text, sizeof text, NULL, 0, &a, DETAIL));
  NAMES(KMB_ERR_LIMIT_EXCEEDED, "purpose",
        kmb_client_acting_for(c, TEXT("u"), text, SIZE_MAX, &a, DETAIL));
  CHECK(a == NULL);
  OK(kmb_client_acting_for(c, text, sizeof text - 1, text, sizeof text - 1, &a, DETAIL));
  kmb_client_disconnect(a);
}

/* The person is recorded; the handle ends nothing, and ends with the connected client. */
void test_acting(const Backend *backend) {
  both_ways(backend, records);
  KmbClient *client = client_for(backend);
  uint64_t s = stream_for(client, "acting in flight");
  refusals(client);

  KmbClient *acting = acting_for(client, "ann", "");
  KmbSubscription *subscription = NULL;
  KmbQueue *queue = NULL;
  KmbPage *page = NULL;
  KmbCompletion ended = {0};
  size_t count = 0;
  OK(kmb_queue_new(false, &queue, DETAIL));
  OK(kmb_subscription_open(acting, STREAM_FROM(s, 0), NULL, &subscription, DETAIL));
  OK(kmb_submit_subscription_next(subscription, queue, KMB_FOREVER, 1, NULL, DETAIL));
  OK(kmb_client_close(client, CLOSE_TIMEOUT_MS, DETAIL));
  /* The close has waited for the completion, as for one of the connected client. */
  OK(kmb_queue_poll(queue, &ended, 1, 0, &count, DETAIL));
  CHECK(count == 1 && ended.error == KMB_ERR_CLOSED);
  kmb_completion_free(&ended);
  EXPECT(KMB_ERR_CLOSED, kmb_stream_read(acting, s, RANGE(0, 1), NULL, &page, DETAIL));
  EXPECT(KMB_ERR_CLOSED,
         kmb_submit_stream_read(acting, queue, s, RANGE(0, 1), NULL, 2, NULL, DETAIL));
  OK(kmb_subscription_close(subscription, DETAIL));
  OK(kmb_client_close(acting, CLOSE_TIMEOUT_MS, DETAIL));
  OK(kmb_queue_close(queue, DETAIL));
}
