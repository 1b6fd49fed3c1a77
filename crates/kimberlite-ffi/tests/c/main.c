/*
 * The tests of the C ABI, through its header alone. Each runs against a database in memory, one
 * in a folder and, if an address and a token are given, a server:
 *
 *   abi-test FOLDER [ADDRESS TOKEN]
 */
#include "harness.h"

#include <stdio.h>
#include <stdlib.h>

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
    {"wake", test_wake},
    {"cancel", test_cancel},
    {"close in flight", test_close_in_flight},
    {"transact", test_transact},
    {"bad transactions", test_bad_transactions},
    {"cancel transactions", test_cancel_transactions},
    {"filters", test_filters},
    {"bad filters", test_bad_filters},
    {"follow", test_follow},
    {"named readers", test_named_readers},
    {"reader owners", test_reader_owners},
    {"acting", test_acting},
    {"wrong handles", test_wrong_handles},
    /* It leaves named readers behind, so it comes after those that count them. */
    {"abandoned", test_abandoned},
    {"log", test_log},
    {"threads", test_threads},
    {"fork", test_fork},
#ifdef TEST_PANIC
    {"panic", test_panic},
#endif
    {"shutdown", test_shutdown},
};

static void run_backend(const Backend *backend) {
  const char *only = getenv("ONLY");
  for (size_t i = 0; i < sizeof backend_tests / sizeof backend_tests[0]; i++) {
    if (only != NULL && strstr(backend_tests[i].name, only) == NULL) continue;
    unsigned before = checks_failed();
    uint64_t start = now_ms();
    backend_tests[i].run(backend);
    printf("%s: %s: %s (%u ms)\n", backend->name, backend_tests[i].name,
           checks_failed() == before ? "passed" : "FAILED", (unsigned)(now_ms() - start));
    fflush(stdout);
  }
}

int main(int argc, char **argv) {
  if (argc != 2 && argc != 4) {
    fprintf(stderr, "usage: %s FOLDER [ADDRESS TOKEN]\n", argv[0]);
    return 2;
  }
  test_folder = argv[1];
  test_library();
  test_options();
  test_cloud_events();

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

  OK(kmb_shutdown(CLOSE_TIMEOUT_MS, DETAIL));
  kmb_detail_free(last_detail);
  last_detail = NULL;
  printf("%u checks, %u failed\n", checks_made(), checks_failed());
  return checks_failed() == 0 ? 0 : 1;
}
