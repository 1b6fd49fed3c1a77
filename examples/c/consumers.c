/*
 * Safe retries, conditions on a subject, reading backwards, and a subscription's state.
 *
 *     consumers [ADDRESS [TOKEN CA_FILE]]
 */

#include <assert.h>

#include "common.h"

static KmbDetail *detail;
static KmbAppended appended;

static void deposit(KmbClient *client, uint64_t accounts) {
  /* cut-begin idempotent */
  const uint8_t data[] = "100" "deposit-1";
  const uint32_t lens[] = {3, 9};
  KmbAppendOptions options = {.size = sizeof options,
                              .flags = KMB_APPEND_IDEMPOTENT | KMB_APPEND_REPORT_REPEAT,
                              .attributes = 1u << KMB_ATTRIBUTE_EVENT_ID};
  for (int attempt = 0; attempt < 2; attempt++) {
    KmbError error = kmb_stream_append(client, accounts, data, sizeof data - 1, lens, 1, &options,
                                       NULL, &appended, &detail);
    check("deposit", error, &detail);
    assert(appended.first_offset == 0);
    assert(appended.reserved == (attempt == 0 ? KMB_REPEAT_NO : KMB_REPEAT_YES));
  }
  /* cut-end */
}

/* cut-begin condition */
/* seen is the end_offset of a backwards read of the subject's newest event. */
static KmbError withdraw(KmbClient *client, uint64_t accounts, uint64_t seen) {
  const uint8_t data[] = "-80" "account/7";
  const uint32_t lens[] = {3, 9};
  KmbSubjectCondition unchanged = {.since_offset = seen, .subject = "account/7", .subject_len = 9};
  KmbAppendOptions options = {.size = sizeof options,
                              .conditions = &unchanged,
                              .condition_count = 1,
                              .attributes = 1u << KMB_ATTRIBUTE_SUBJECT};
  return kmb_stream_append(client, accounts, data, sizeof data - 1, lens, 1, &options, NULL,
                           &appended, NULL);
}
/* cut-end */

static void read_newest(KmbClient *client, uint64_t accounts) {
  /* cut-begin backwards */
  KmbReadOptions options = {.size = sizeof options, .flags = KMB_READ_BACKWARDS, .max_events = 1};
  KmbPage *newest = NULL;
  check("read", kmb_stream_read(client, accounts, &options, NULL, &newest, &detail), &detail);
  assert(newest->first_offset == 1);
  kmb_page_free(newest);
  /* cut-end */
}

static void catch_up(KmbClient *client) {
  /* cut-begin state */
  KmbSubscribeOptions options = {.size = sizeof options, .flags = KMB_SUBSCRIBE_ALL_STREAMS};
  KmbSubscription *all = NULL;
  check("open", kmb_subscription_open(client, &options, NULL, &all, &detail), &detail);
  for (KmbDelivery next = {0}; next.state != KMB_SUBSCRIPTION_CAUGHT_UP;) {
    KmbPage *page = NULL;
    check("poll", kmb_subscription_poll(all, 0, &next, &page, &detail), &detail);
    if (next.action == KMB_DELIVERY_PAGE) printf("%zu events\n", page->count);
    if (next.action == KMB_DELIVERY_WAIT) {
      check("wait", kmb_subscription_wait(all, next.ticket, KMB_FOREVER, &detail), &detail);
    }
    kmb_page_free(page);
  }
  kmb_subscription_close(all, NULL);
  /* cut-end */
}

int main(int argc, char **argv) {
  KmbClient *client = connect_with(options_of(argc, argv, 1));
  uint64_t accounts = stream_named(client, "accounts");
  deposit(client, accounts);
  check("withdraw", withdraw(client, accounts, 1), NULL);
  puts(kmb_error_name(withdraw(client, accounts, 1)));
  read_newest(client, accounts);
  catch_up(client);
  kmb_client_disconnect(client);
  return 0;
}
