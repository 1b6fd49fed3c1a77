/*
 * The tests of the C ABI, through its header alone. Each runs against a database in memory, one
 * in a folder and, if an address and a token are given, a server:
 *
 *   abi-test FOLDER [ADDRESS TOKEN]
 *
 * ONLY=TEXT selects the tests whose names contain the text; "panic" runs only when selected.
 * TEST_TIMEOUT_S is the time limit of each test. run.sh counts the lines "ok" and "FAIL".
 */
#include "harness.h"

#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

unsigned checks_made(void);
unsigned checks_failed(void);

static const struct {
  const char *name;
  BackendTest run;
} backend_tests[] = {
    {"connect", test_connect},
    {"handles", test_handles},
    {"nulls", test_nulls},
    {"submitted nulls", test_submitted_nulls},
    {"texts", test_texts},
    {"streams", test_streams},
    {"append", test_append},
    {"attributes", test_attributes},
    {"bad attributes", test_bad_attributes},
    {"counts", test_counts},
    {"read", test_read},
    {"blocks", test_blocks},
    {"query", test_query},
    {"cursor", test_cursor},
    {"arrow", test_arrow},
    {"tenants", test_tenants},
    {"subscription", test_subscription},
    {"submit", test_submit},
    {"queue", test_queue},
    {"quiet_queue", test_quiet_queue},
    {"polling_caller", test_polling_caller},
    {"event loop", test_event_loop},
    {"wake", test_wake},
    {"cancel", test_cancel},
    {"close in flight", test_close_in_flight},
    {"consumers", test_consumers},
    {"append options", test_append_options},
    {"transact", test_transact},
    {"bad transactions", test_bad_transactions},
    {"cancel transactions", test_cancel_transactions},
    {"filters", test_filters},
    {"bad filters", test_bad_filters},
    {"follow", test_follow},
    {"named readers", test_named_readers},
    {"reader owners", test_reader_owners},
    {"acting", test_acting},
    {"aggregates", test_aggregates},
    {"administrative calls", test_admin},
    {"wrong handles", test_wrong_handles},
    /* It leaves named readers behind, so it comes after those that count them. */
    {"abandoned", test_abandoned},
    {"log", test_log},
    {"threads", test_threads},
    {"fork", test_fork},
    {"panic", test_panic},
    {"shutdown", test_shutdown},
};

static struct {
  char name[64];
  char timeout_message[128];
  unsigned failed_before;
  uint64_t start_ms;
} current;

static void on_timeout(int number) {
  (void)number;
  const char *message = current.timeout_message;
  _exit(write(STDOUT_FILENO, message, strlen(message)) < 0 ? 2 : 1);
}

static int is_selected(const char *name) {
  const char *only = getenv("ONLY");
  return only == NULL ? strcmp(name, "panic") != 0 : strstr(name, only) != NULL;
}

static void begin(const char *group, const char *name) {
  const char *limit = getenv("TEST_TIMEOUT_S");
  unsigned seconds = limit == NULL ? 300 : (unsigned)atoi(limit);
  snprintf(current.name, sizeof current.name, "%s: %s", group, name);
  snprintf(current.timeout_message, sizeof current.timeout_message,
           "FAIL %s: %s timed out after %u s\n", group, name, seconds);
  current.failed_before = checks_failed();
  current.start_ms = now_ms();
  alarm(seconds);
}

static void report(void) {
  printf("%s %s (%u ms)\n", checks_failed() == current.failed_before ? "ok" : "FAIL", current.name,
         (unsigned)(now_ms() - current.start_ms));
  fflush(stdout);
}

static void run_plain(const char *name, PlainTest test) {
  if (!is_selected(name)) return;
  begin("process", name);
  test();
  report();
}

static void run_backend(const Backend *backend) {
  for (size_t i = 0; i < sizeof backend_tests / sizeof backend_tests[0]; i++) {
    if (!is_selected(backend_tests[i].name)) continue;
    begin(backend->name, backend_tests[i].name);
    backend_tests[i].run(backend);
    report();
  }
}

int main(int argc, char **argv) {
  if (argc != 2 && argc != 4) {
    fprintf(stderr, "usage: %s FOLDER [ADDRESS TOKEN]\n", argv[0]);
    return 2;
  }
  test_folder = argv[1];
  signal(SIGALRM, on_timeout);
  run_plain("library", test_library);
  run_plain("conversions", test_conversions);
  run_plain("options", test_options);
  run_plain("cloud events", test_cloud_events);
  run_plain("records", test_records);

  Backend memory = {"memory", "memory:abi-test", 1, ""};
  run_backend(&memory);

  char address[4096];
  snprintf(address, sizeof address, "embedded:%s/database", test_folder);
  Backend embedded = {"embedded", address, 1, ""};
  run_backend(&embedded);

  if (argc == 4) {
    Backend server = {"server", argv[2], 1, argv[3]};
    run_backend(&server);
  }

  begin("process", "exit");
  OK(kmb_shutdown(CLOSE_TIMEOUT_MS, DETAIL));
  kmb_detail_free(last_detail);
  last_detail = NULL;
  printf("%u checks, %u failed\n", checks_made(), checks_failed());
  return checks_failed() == 0 ? 0 : 1;
}
