/*
 * Makes calls of every kind, then connects and closes; the process may not leak anything.
 *
 *     leaks ADDRESS UNREACHABLE TOKEN CALLS CONNECTS
 *
 * At each measuring point it prints "mark PHASE" and waits for a line; meanwhile the leak test
 * measures its memory, files and threads.
 */

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "kimberlite-ffi.h"

enum { SAMPLES = 20, EVENT = 100, BATCH = 1000, FIXED = 5000 };

static const char *COUNT_SQL = "SELECT count(*), max(id) FROM leaks_fixed WHERE id >= ?1";
static const char *ROWS_SQL = "SELECT id, data FROM leaks_fixed";
static const char *WRONG_SQL = "SELECT nothing FROM nowhere";

/* Takes the address of the detail: arguments are evaluated in any order, so its value could be read
 * before the call that sets it. */
static void check(const char *what, KmbError error, KmbDetail **detail) {
  if (error == KMB_OK) return;
  fprintf(stderr, "%s: %s: %s\n", what, kmb_error_name(error), *detail ? (*detail)->message : "");
  exit(1);
}

static void check_fails(const char *what, KmbError error, KmbDetail **detail) {
  if (error == KMB_OK) {
    fprintf(stderr, "%s succeeded but should have failed\n", what);
    exit(1);
  }
  kmb_detail_free(*detail);
}

static void mark(const char *phase) {
  char line[64];
  printf("mark %s\n", phase);
  fflush(stdout);
  if (fgets(line, sizeof line, stdin) == NULL) {
    fprintf(stderr, "the leak test is gone\n");
    exit(1);
  }
}

static KmbError connect_to(const char *address, const char *token, KmbClient **client,
                           KmbDetail **detail) {
  KmbOptions *options = NULL;
  check("options", kmb_options_new(&options, detail), detail);
  check("address", kmb_options_add_address(options, address, strlen(address), detail), detail);
  check("tenant", kmb_options_set_tenant(options, 1, detail), detail);
  check("token", kmb_options_set_auth_token(options, token, strlen(token), detail), detail);
  KmbError error = kmb_connect(options, client, detail);
  kmb_options_free(options);
  return error;
}

/* One stream grows by the appends; reads use the other, which stays as it is. */
typedef struct {
  uint64_t grows;
  uint64_t fixed;
} Streams;

static void append(KmbClient *client, uint64_t stream, uint32_t count) {
  static uint8_t data[BATCH * EVENT];
  static uint32_t lens[BATCH];
  KmbDetail *detail = NULL;
  KmbAppended appended;
  for (uint32_t i = 0; i < count; i++) lens[i] = EVENT;
  check("append",
        kmb_stream_append(client, stream, data, (size_t)count * EVENT, lens, count, NULL, NULL,
                          &appended, &detail),
        &detail);
}

static uint64_t length_of(KmbClient *client, uint64_t stream) {
  KmbDetail *detail = NULL;
  KmbStreamList *list = NULL;
  check("info", kmb_stream_info(client, stream, NULL, &list, &detail), &detail);
  uint64_t length = list->streams[0].next_offset;
  kmb_stream_list_free(list);
  return length;
}

static Streams prepare(KmbClient *client) {
  KmbDetail *detail = NULL;
  Streams streams;
  check("create",
        kmb_stream_create(client, "leaks_grows", 11, KMB_DATA_CLASS_NON_PHI, 0, NULL,
                          &streams.grows, &detail),
        &detail);
  check("create",
        kmb_stream_create(client, "leaks_fixed", 11, KMB_DATA_CLASS_NON_PHI, 0, NULL,
                          &streams.fixed, &detail),
        &detail);
  for (uint64_t at = length_of(client, streams.fixed); at < FIXED; at += BATCH) {
    append(client, streams.fixed, BATCH);
  }
  return streams;
}

static void query_count(KmbClient *client, int64_t from) {
  KmbDetail *detail = NULL;
  KmbQueryResult *result = NULL;
  KmbQueryParam param = {.type = KMB_PARAM_INT64, .value = {.i64 = from}};
  check("query",
        kmb_query(client, COUNT_SQL, strlen(COUNT_SQL), &param, 1, KMB_AT_NOW, 0, NULL, &result,
                  &detail),
        &detail);
  kmb_query_result_free(result);
}

/* Submits a read, cancels it, and takes its completion. */
static void cancel(KmbClient *client, KmbQueue *queue, uint64_t stream) {
  KmbDetail *detail = NULL;
  uint64_t operation;
  KmbCompletion done;
  size_t count = 0;
  check(
      "submit",
      kmb_submit_stream_read(client, queue, stream,
                             &(KmbReadOptions){.size = sizeof(KmbReadOptions), .max_events = FIXED},
                             NULL, 1, &operation, &detail),
      &detail);
  check("cancel", kmb_cancel(operation, &detail), &detail);
  check("poll", kmb_queue_poll(queue, &done, 1, KMB_FOREVER, &count, &detail), &detail);
  kmb_completion_free(&done);
}

static void partly_read_cursor(KmbClient *client) {
  KmbDetail *detail = NULL;
  KmbCursor *cursor = NULL;
  KmbQueryResult *batch = NULL;
  check("cursor",
        kmb_query_cursor(client, ROWS_SQL, strlen(ROWS_SQL), NULL, 0, KMB_AT_NOW, 0, NULL, &cursor,
                         &detail),
        &detail);
  check("batch", kmb_cursor_next(cursor, &batch, &detail), &detail);
  kmb_query_result_free(batch);
  check("close", kmb_cursor_close(cursor, &detail), &detail);
}

static void short_subscription(KmbClient *client, uint64_t stream) {
  KmbDetail *detail = NULL;
  KmbSubscription *subscription = NULL;
  KmbPage *page = NULL;
  check("subscribe",
        kmb_subscription_open(
            client,
            &(KmbSubscribeOptions){
                .size = sizeof(KmbSubscribeOptions), .stream_id = stream, .from_offset = 4000},
            NULL, &subscription, &detail),
        &detail);
  check("next", kmb_subscription_next(subscription, 10000, &page, &detail), &detail);
  kmb_page_free(page);
  check("close", kmb_subscription_close(subscription, &detail), &detail);
}

/* Makes one call; its kind follows from the number. */
static void call(KmbClient *client, KmbQueue *queue, Streams streams, uint64_t number) {
  KmbDetail *detail = NULL;
  KmbPage *page = NULL;
  KmbQueryResult *result = NULL;
  switch (number % 10) {
    case 0:
      append(client, streams.grows, 1);
      break;
    case 1:
    case 2:
      check("read",
            kmb_stream_read(client, streams.fixed,
                            &(KmbReadOptions){.size = sizeof(KmbReadOptions),
                                              .from_offset = number % 4000,
                                              .max_events = 100},
                            NULL, &page, &detail),
            &detail);
      kmb_page_free(page);
      break;
    case 3:
      query_count(client, (int64_t)(number % 4000));
      break;
    case 4:
      length_of(client, streams.fixed);
      break;
    case 5:
      check_fails(
          "reading an unknown stream",
          kmb_stream_read(client, UINT64_MAX - number,
                          &(KmbReadOptions){.size = sizeof(KmbReadOptions), .max_events = 1}, NULL,
                          &page, &detail),
          &detail);
      break;
    case 6:
      check_fails("querying an unknown table",
                  kmb_query(client, WRONG_SQL, strlen(WRONG_SQL), NULL, 0, KMB_AT_NOW, 0, NULL,
                            &result, &detail),
                  &detail);
      break;
    case 7:
      cancel(client, queue, streams.fixed);
      break;
    case 8:
      partly_read_cursor(client);
      break;
    default:
      short_subscription(client, streams.fixed);
  }
}

static Streams call_phase(const char *address, const char *token, uint64_t count) {
  KmbDetail *detail = NULL;
  KmbClient *client = NULL;
  KmbQueue *queue = NULL;
  check("connect", connect_to(address, token, &client, &detail), &detail);
  check("queue", kmb_queue_new(false, &queue, &detail), &detail);
  Streams streams = prepare(client);
  uint64_t warm_up = count / 10 > 10 ? count / 10 : 10;
  uint64_t step = count / SAMPLES ? count / SAMPLES : 1;
  for (uint64_t number = 0; number < warm_up + count; number++) {
    if (number >= warm_up && (number - warm_up) % step == 0) mark("calls");
    call(client, queue, streams, number);
  }
  mark("calls");
  check("queue", kmb_queue_close(queue, &detail), &detail);
  check("close", kmb_client_close(client, 10000, &detail), &detail);
  return streams;
}

static void connect_once(const char *address, const char *unreachable, const char *token,
                         uint64_t number, uint64_t stream) {
  KmbDetail *detail = NULL;
  KmbClient *client = NULL;
  if (number % 10 == 9) {
    check_fails("connecting to an unreachable address",
                connect_to(unreachable, token, &client, &detail), &detail);
    return;
  }
  check("connect", connect_to(address, token, &client, &detail), &detail);
  length_of(client, stream);
  check("close", kmb_client_close(client, 10000, &detail), &detail);
}

int main(int argc, char **argv) {
  if (argc != 6) {
    fprintf(stderr, "usage: %s ADDRESS UNREACHABLE TOKEN CALLS CONNECTS\n", argv[0]);
    return 2;
  }
  Streams streams = call_phase(argv[1], argv[3], strtoull(argv[4], NULL, 10));
  uint64_t count = strtoull(argv[5], NULL, 10);
  uint64_t warm_up = count / 10 > 10 ? count / 10 : 10;
  uint64_t step = count / SAMPLES ? count / SAMPLES : 1;
  for (uint64_t number = 0; number < warm_up + count; number++) {
    if (number >= warm_up && (number - warm_up) % step == 0) mark("connects");
    connect_once(argv[1], argv[2], argv[3], number, streams.fixed);
  }
  mark("connects");
  return 0;
}
