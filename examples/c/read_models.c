/*
 * From events to state: balances that come out right although their reader crashes.
 *
 *     read_models [ADDRESS [TOKEN CA_FILE]]
 */

#include <inttypes.h>

#include "common.h"

static void record(KmbClient *client, uint64_t account, const char *amount, const char *type) {
  char data[32];
  uint32_t lens[] = {strlen(amount), strlen(type)};
  size_t len = (size_t)snprintf(data, sizeof data, "%s%s", amount, type);
  KmbDetail *detail = NULL;
  KmbAppended appended;
  KmbAppendOptions options = {.size = sizeof options, .attributes = 1u << KMB_ATTRIBUTE_TYPE};
  check("append",
        kmb_stream_append(client, account, (const uint8_t *)data, len, lens, 1, &options, NULL,
                          &appended, &detail),
        &detail);
}

/* cut-begin follow */
static const KmbFilter accounts = {.text = "account-", .text_len = 8, .prefix_len = 8};
static const KmbSubscribeOptions all_accounts = {
    .size = sizeof all_accounts, .flags = KMB_SUBSCRIBE_ALL_STREAMS, .filter = &accounts};

static KmbPage *next_page(KmbSubscription *subscription, KmbOrigins *origins) {
  KmbDetail *detail = NULL;
  KmbPage *page = NULL;
  check("next", kmb_subscription_next(subscription, KMB_FOREVER, &page, &detail), &detail);
  check("origins", kmb_page_origins(page, origins, &detail), &detail);
  return page;
}

static void print_value(const uint8_t *values, const uint32_t *ends, size_t index) {
  uint32_t start = index == 0 ? 0 : ends[index - 1];
  fwrite(values + start, 1, ends[index] - start, stdout);
}

static void print_events(KmbClient *client) {
  KmbDetail *detail = NULL;
  KmbSubscription *follower = NULL;
  check("follow", kmb_subscription_open(client, &all_accounts, NULL, &follower, &detail), &detail);
  for (size_t seen = 0; seen < 3;) {
    KmbOrigins origins;
    KmbAttributes found;
    KmbPage *page = next_page(follower, &origins);
    check("attributes", kmb_page_attributes(page, &found, &detail), &detail);
    for (size_t i = 0; i < page->count; i++, seen++) {
      print_value(origins.text, origins.text_ends, 4 * origins.sources[i]); /* the stream */
      printf(" %" PRIu64 " ", origins.offsets[i]);
      if (found.attributes & 1u << KMB_ATTRIBUTE_TYPE) print_value(found.data, found.ends, i);
      putchar('\n');
    }
    kmb_page_free(page);
  }
  kmb_subscription_close(follower, NULL);
}
/* cut-end */

/* cut-begin reader */
typedef struct {
  uint64_t stream_id, next_offset;
  long balance;
} Account;

/* An event may come again after a crash, so each account knows what it has applied. */
static void apply(Account *account, KmbPlace after, const uint8_t *data, uint32_t len) {
  if (after.offset <= account->next_offset) return;
  char amount[24];
  snprintf(amount, sizeof amount, "%.*s", (int)len, (const char *)data);
  account->balance += strtol(amount, NULL, 10);
  account->next_offset = after.offset;
}

/* Handles so many events. A crash strikes between applying the last one and committing it. */
static void update(KmbClient *client, Account model[2], size_t events, bool crash) {
  KmbSubscribeOptions options = all_accounts;
  options.name = "balances";
  options.name_len = strlen(options.name);
  KmbDetail *detail = NULL;
  KmbSubscription *reader = NULL;
  check("open", kmb_subscription_open(client, &options, NULL, &reader, &detail), &detail);
  while (events > 0) {
    KmbOrigins origins;
    KmbPage *page = next_page(reader, &origins);
    for (size_t i = 0; i < page->count && events > 0; i++) {
      uint64_t stream_id = origins.stream_ids[origins.sources[i]];
      KmbPlace after = {origins.positions[i], stream_id, origins.offsets[i] + 1};
      Account *account = model[0].stream_id == stream_id ? &model[0] : &model[1];
      apply(account, after, page->data + (page->ends[i] - page->lens[i]), page->lens[i]);
      if (--events == 0 && crash) break;
      check("commit", kmb_named_reader_commit(reader, &after, NULL, &detail), &detail);
    }
    kmb_page_free(page);
  }
  kmb_subscription_close(reader, NULL);
}
/* cut-end */

int main(int argc, char **argv) {
  KmbClient *client = connect_with(options_of(argc, argv, 1));
  Account model[2] = {{.stream_id = stream_named(client, "account-1")},
                      {.stream_id = stream_named(client, "account-2")}};
  record(client, model[0].stream_id, "100", "deposited");
  record(client, model[1].stream_id, "50", "deposited");
  record(client, model[0].stream_id, "-30", "withdrawn");
  print_events(client);
  update(client, model, 2, true);
  /* The second event comes again, then the third. */
  update(client, model, 2, false);
  printf("balances: %ld and %ld\n", model[0].balance, model[1].balance);
  kmb_client_disconnect(client);
  return model[0].balance == 70 && model[1].balance == 50 ? 0 : 1;
}
