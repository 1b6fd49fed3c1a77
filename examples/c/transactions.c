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
static void create_unique_index(KmbClient *client) {
  KmbField fields[] = {
      {.name = "streams", .data = "users", .data_len = strlen("users")},
      {.name = "path", .data = "email", .data_len = strlen("email")},
      {.name = "unique", .number = 1},
  };
  KmbDetail *detail = NULL;
  KmbRecord *in = NULL, *out = NULL;
  check("arguments", kmb_record_new(fields, 3, &in, &detail), &detail);
  check("create_index",
        kmb_invoke(client, KMB_INVOKE_CREATE_INDEX, in->data, in->data_len, NULL, &out, &detail),
        &detail);
  kmb_record_free(out);
  kmb_record_free(in);
}

/* Returns false if another user has the address. */
static bool sign_up(KmbClient *client, uint64_t users, const char *user) {
  const char *event = "{\"email\": \"ann@example.com\"}";
  char data[128];
  snprintf(data, sizeof data, "%s%s", event, user);
  const uint32_t lens[] = {(uint32_t)strlen(event), (uint32_t)strlen(user)};
  KmbAppendOptions options = {.size = sizeof options, .attributes = 1u << KMB_ATTRIBUTE_SUBJECT};
  KmbDetail *detail = NULL;
  KmbAppended appended;
  KmbError error = kmb_stream_append(client, users, (const uint8_t *)data, strlen(data), lens, 1,
                                     &options, NULL, &appended, &detail);
  if (kmb_detail_reason(detail) != KMB_REASON_VALUE_TAKEN) check("sign up", error, &detail);
  kmb_detail_free(detail);
  return error == KMB_OK;
}
/* cut-end */

int main(int argc, char **argv) {
  KmbClient *client = connect_with(options_of(argc, argv, 1));
  order(client);
  transfer(client);
  uint64_t users = stream_named(client, "users");
  create_unique_index(client);
  bool is_unique = sign_up(client, users, "user/1") && !sign_up(client, users, "user/2");
  if (is_unique) puts("the address is taken");
  kmb_client_disconnect(client);
  return is_unique ? 0 : 1;
}
