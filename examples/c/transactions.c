/*
 * Appends to several streams that happen together or not at all.
 *
 *     transactions [ADDRESS [TOKEN CA_FILE]]
 */

#include "common.h"

static void order(KmbClient *client) {
  uint64_t stock = stream_named(client, "stock"), orders = stream_named(client, "orders");
  /* cut-begin order */
  KmbStreamPart parts[] = {
      {.stream_id = stock, .offset = next_offset(client, stock), .count = 1},
      {.stream_id = orders, .offset = KMB_ANY_OFFSET, .count = 1},
  };
  /* The events of all appends, in turn. */
  const uint8_t data[] = "took 1 lamp" "order 17";
  uint32_t lens[] = {strlen("took 1 lamp"), strlen("order 17")};
  KmbDetail *detail = NULL;
  KmbTransacted *done = NULL;
  check("order",
        kmb_transact_with(client, parts, 2, 0, data, sizeof data - 1, lens, NULL, NULL, &done,
                          &detail),
        &detail);
  kmb_transacted_free(done);
  /* cut-end */
}

static void transfer(KmbClient *client) {
  uint64_t from = stream_named(client, "account-1"), to = stream_named(client, "account-2");
  uint64_t frozen = stream_named(client, "frozen");
  /* cut-begin transfer */
  KmbStreamPart parts[] = {
      {.stream_id = from, .offset = next_offset(client, from), .count = 1},
      {.stream_id = to, .offset = next_offset(client, to), .count = 1},
      {.stream_id = frozen, .offset = next_offset(client, frozen)},
  };
  const size_t appends = 2, unchanged = 1;
  const uint8_t data[] = "-30" "+30";
  uint32_t lens[] = {3, 3};
  KmbDetail *detail = NULL;
  KmbTransacted *done = NULL;
  check("transfer",
        kmb_transact_with(client, parts, appends, unchanged, data, sizeof data - 1, lens, NULL,
                          NULL, &done, &detail),
        &detail);
  kmb_transacted_free(done);
  /* cut-end */
}

/* cut-begin unique */
/* Returns false if somebody has the address already. */
static bool sign_up(KmbClient *client) {
  KmbStreamPart parts[] = {
      {.stream_id = stream_named(client, "email-ann@example.com"), .offset = 0, .count = 1},
      {.stream_id = stream_named(client, "users"), .offset = KMB_ANY_OFFSET, .count = 1},
  };
  const uint8_t data[] = "claimed" "ann";
  uint32_t lens[] = {strlen("claimed"), strlen("ann")};
  KmbDetail *detail = NULL;
  KmbTransacted *done = NULL;
  KmbError error = kmb_transact_with(client, parts, 2, 0, data, sizeof data - 1, lens, NULL, NULL,
                                     &done, &detail);
  if (error != KMB_ERR_OFFSET_MISMATCH) check("sign up", error, &detail);
  kmb_detail_free(detail);
  kmb_transacted_free(done);
  return error == KMB_OK;
}
/* cut-end */

int main(int argc, char **argv) {
  KmbClient *client = connect_with(options_of(argc, argv, 1));
  order(client);
  transfer(client);
  bool is_unique = sign_up(client) && !sign_up(client);
  if (is_unique) puts("the address is taken");
  kmb_client_disconnect(client);
  return is_unique ? 0 : 1;
}
