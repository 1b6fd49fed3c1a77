/*
 * Appends to and reads one stream on request; reliability/src/callers.rs describes the lines.
 *
 *     history ADDRESS TOKEN STREAM TIMEOUT_MS
 */

#define _POSIX_C_SOURCE 200809L

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "kimberlite-ffi.h"

/* Takes the address of the detail: arguments are evaluated in any order, so its value could be read
 * before the call that sets it. */
static void check(const char *what, KmbError error, KmbDetail **detail) {
  if (error == KMB_OK) return;
  fprintf(stderr, "%s: %s: %s\n", what, kmb_error_name(error), *detail ? (*detail)->message : "");
  exit(1);
}

static KmbClient *connect_to(const char *address, const char *token, uint64_t timeout_ms) {
  KmbDetail *detail = NULL;
  KmbOptions *options = NULL;
  KmbClient *client = NULL;
  check("options", kmb_options_new(&options, &detail), &detail);
  check("address", kmb_options_add_address(options, address, strlen(address), &detail), &detail);
  check("token", kmb_options_set_auth_token(options, token, strlen(token), &detail), &detail);
  check("keepalive", kmb_options_set_u64(options, "keepalive_ms", 12, 1000, &detail), &detail);
  check("timeout", kmb_options_set_u64(options, "timeout_ms", 10, timeout_ms, &detail), &detail);
  check("connect", kmb_connect(options, &client, &detail), &detail);
  kmb_options_free(options);
  return client;
}

/* The events read so far: their number, and an FNV-1a hash over them. */
typedef struct {
  uint64_t length;
  uint64_t digest;
} ReadState;

static void print_error(KmbError error, const KmbDetail *detail) {
  bool unknown = (detail->flags & KMB_DETAIL_OUTCOME_UNKNOWN) != 0;
  printf("%s %s\n", unknown ? "unknown" : "error", kmb_error_name(error));
}

static void append(KmbClient *client, uint64_t stream, uint64_t value) {
  KmbDetail *detail = NULL;
  KmbAppended appended;
  uint8_t event[8];
  uint32_t len = sizeof event;
  for (int i = 0; i < 8; i++) event[i] = (uint8_t)(value >> (8 * i));
  KmbError error =
      kmb_stream_append(client, stream, event, len, &len, 1, NULL, NULL, &appended, &detail);
  if (error == KMB_OK) {
    printf("offset %" PRIu64 "\n", appended.first_offset);
  } else {
    print_error(error, detail);
  }
  kmb_detail_free(detail);
}

static void read_more(KmbClient *client, uint64_t stream, ReadState *state) {
  KmbDetail *detail = NULL;
  KmbPage *page = NULL;
  KmbError error = kmb_stream_read(
      client, stream,
      &(KmbReadOptions){
          .size = sizeof(KmbReadOptions), .from_offset = state->length, .max_events = 100000},
      NULL, &page, &detail);
  if (error == KMB_OK) {
    for (size_t i = 0; i < page->data_len; i++) {
      state->digest = (state->digest ^ page->data[i]) * UINT64_C(0x100000001b3);
    }
    state->length += page->count;
    printf("read %" PRIu64 " %" PRIu64 "\n", state->length, state->digest);
  } else {
    print_error(error, detail);
  }
  kmb_page_free(page);
  kmb_detail_free(detail);
}

int main(int argc, char **argv) {
  if (argc != 5) {
    fprintf(stderr, "usage: %s ADDRESS TOKEN STREAM TIMEOUT_MS\n", argv[0]);
    return 2;
  }
  KmbClient *client = connect_to(argv[1], argv[2], strtoull(argv[4], NULL, 10));
  uint64_t stream = strtoull(argv[3], NULL, 10);
  ReadState state = {0, UINT64_C(0xcbf29ce484222325)};
  setvbuf(stdout, NULL, _IOLBF, 0);
  puts("ready");
  for (char line[32]; fgets(line, sizeof line, stdin) != NULL;) {
    if (strcmp(line, "read\n") == 0) {
      read_more(client, stream, &state);
    } else {
      append(client, stream, strtoull(line, NULL, 10));
    }
  }
  kmb_client_disconnect(client);
  return 0;
}
