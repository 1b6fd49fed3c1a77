/* What every part of the C tests uses: checks, backends, and shorthands for common steps. */
#ifndef KIMBERLITE_TEST_HARNESS_H
#define KIMBERLITE_TEST_HARNESS_H

#include "kimberlite-ffi.h"

#include <pthread.h>
#include <stdint.h>
#include <string.h>

/* A database to test against, in this process or behind a server, and who connects to it. */
typedef struct {
  const char *name;
  const char *address;
  uint64_t tenant_id;
  const char *token;
} Backend;

/* The detail of the last call inside EXPECT; belongs to the harness. */
extern KmbDetail *last_detail;
extern const char *test_folder;

/* Counts a check, and prints one that does not hold. */
int check(int holds, const char *what, const char *file, int line);
#define CHECK(condition) check(!!(condition), #condition, __FILE__, __LINE__)

/* Calls a function whose detail_out is DETAIL and compares its number. */
#define DETAIL fresh_detail()
#define EXPECT(number, call) expect((number), (call), #call, __FILE__, __LINE__)
#define OK(call) EXPECT(KMB_OK, call)
KmbDetail **fresh_detail(void);
int expect(KmbError wanted, KmbError got, const char *call, const char *file, int line);

/* The same, and the detail names an argument. */
#define NAMES(number, argument, call)                                                              \
  ((void)EXPECT(number, call), (void)check(detail_names(argument), argument, __FILE__, __LINE__))
#define NULLED(argument, call) NAMES(KMB_ERR_NULL_POINTER, argument, call)
#define NOT_UTF8(argument, call) NAMES(KMB_ERR_INVALID_UTF8, argument, call)
int detail_names(const char *argument);

/* The same for functions whose detail is kmb_last_error_detail. */
#define LAST(number, argument, call)                                                               \
  ((void)check((call) == (KmbError)(number), #call, __FILE__, __LINE__),                           \
   (void)check(last_names(argument), argument, __FILE__, __LINE__))
int last_names(const char *argument);

/* For a close that must succeed, which may have to wait for a busy disk. */
#define CLOSE_TIMEOUT_MS 60000

/* For a wait that must succeed: an hour, so that only the test's own timeout ends it. */
#define LONG_TIMEOUT_MS 3600000

#define TEXT(literal) (literal), (sizeof(literal) - 1)

/* A text with a byte that UTF-8 does not have. */
#define BAD_TEXT "ab\xff"

/* Pointers to option structs with the given fields, valid until the enclosing block ends. */
#define APPENDING(...) (&(KmbAppendOptions){.size = sizeof(KmbAppendOptions), __VA_ARGS__})
#define READING(...) (&(KmbReadOptions){.size = sizeof(KmbReadOptions), __VA_ARGS__})
#define SUBSCRIBING(...) (&(KmbSubscribeOptions){.size = sizeof(KmbSubscribeOptions), __VA_ARGS__})

/* The most common options. */
#define AT_OFFSET(offset) APPENDING(.flags = KMB_APPEND_EXPECT_OFFSET, .expected_offset = (offset))
#define KEYED(producer_id, sequence)                                                               \
  APPENDING(.flags = KMB_APPEND_WITH_KEY, .key_producer_id = (producer_id),                        \
            .key_sequence = (sequence))
#define KEYED_AT(producer_id, sequence, offset)                                                    \
  APPENDING(.flags = KMB_APPEND_WITH_KEY | KMB_APPEND_EXPECT_OFFSET, .expected_offset = (offset),  \
            .key_producer_id = (producer_id), .key_sequence = (sequence))
#define RANGE(from, count) READING(.from_offset = (from), .max_events = (count))
#define STREAM_FROM(id, from) SUBSCRIBING(.stream_id = (id), .from_offset = (from))
/* A named reader that starts with new events. The argument is a TEXT. */
#define NEW_READER(...) NEW_READER_NAMED(__VA_ARGS__)
#define NEW_READER_NAMED(text, len)                                                                \
  SUBSCRIBING(.flags = KMB_SUBSCRIBE_ALL_STREAMS, .from = &(KmbPlace){.position = KMB_FROM_NOW},   \
              .name = (text), .name_len = (len))

KmbOptions *options_for(const Backend *backend);
KmbClient *client_for(const Backend *backend);
uint64_t stream_for(KmbClient *client, const char *name);
/* Appends count events "e0", "e1", … and returns the first offset. */
uint64_t append_some(KmbClient *client, uint64_t stream_id, uint32_t count);
/* Waits for the completion with a tag; the caller frees what it owns. */
KmbCompletion completion_of(KmbQueue *queue, uint64_t tag);
uint64_t now_ms(void);
/* The pause in a loop that polls for a condition; the test's timeout ends one that never holds. */
void poll_pause(void);

/* A thread that waits for a subscription's next page without a timeout. */
typedef struct {
  KmbSubscription *subscription;
  pthread_t thread;
  _Atomic long thread_id;
  KmbError error;
  KmbPage *page;
} Waiter;
/* Returns once the thread is blocked in the call. */
void waiter_start(Waiter *waiter, KmbSubscription *subscription);
/* Checks that the call ends with CLOSED. */
void waiter_expect_closed(Waiter *waiter);

typedef void (*BackendTest)(const Backend *backend);
typedef void (*PlainTest)(void);

void test_library(void);
void test_conversions(void);
void test_nulls(const Backend *backend);
void test_submitted_nulls(const Backend *backend);
void test_texts(const Backend *backend);
void test_handles(const Backend *backend);
void test_options(void);
void test_cloud_events(void);
void test_connect(const Backend *backend);
void test_streams(const Backend *backend);
void test_append(const Backend *backend);
void test_attributes(const Backend *backend);
void test_bad_attributes(const Backend *backend);
void test_counts(const Backend *backend);
void test_read(const Backend *backend);
void test_blocks(const Backend *backend);
void test_query(const Backend *backend);
void test_cursor(const Backend *backend);
void test_arrow(const Backend *backend);
void test_tenants(const Backend *backend);
void test_subscription(const Backend *backend);
void test_submit(const Backend *backend);
void test_queue(const Backend *backend);
void test_quiet_queue(const Backend *backend);
void test_polling_caller(const Backend *backend);
void test_event_loop(const Backend *backend);
void test_wake(const Backend *backend);
void test_cancel(const Backend *backend);
void test_close_in_flight(const Backend *backend);
void test_consumers(const Backend *backend);
void test_append_options(const Backend *backend);
void test_transact(const Backend *backend);
void test_bad_transactions(const Backend *backend);
void test_cancel_transactions(const Backend *backend);
void test_filters(const Backend *backend);
void test_bad_filters(const Backend *backend);
void test_follow(const Backend *backend);
void test_named_readers(const Backend *backend);
void test_reader_owners(const Backend *backend);
void test_acting(const Backend *backend);
void test_aggregates(const Backend *backend);
void test_admin(const Backend *backend);
void test_records(void);
void test_wrong_handles(const Backend *backend);
void test_abandoned(const Backend *backend);
void test_log(const Backend *backend);
void test_threads(const Backend *backend);
void test_fork(const Backend *backend);
void test_panic(const Backend *backend);
void test_shutdown(const Backend *backend);

#endif
