/* Children of a process that uses the library. */
#include "harness.h"

#include <stdatomic.h>
#include <stdio.h>
#include <sys/wait.h>
#include <unistd.h>

/* What a child inherits. */
typedef struct {
  const Backend *backend;
  KmbClient *client;
  uint64_t stream_id;
  KmbQueue *queue;
  KmbPage *page;
  atomic_bool stop;
} Parent;

#define REQUIRE(condition) \
  if (!(condition)) return __LINE__

/* Runs a function in a child, and returns its result: 0, or the line that failed. The result comes
   through a pipe, because Valgrind sets the exit status for what the child must not free. */
static int in_child(int (*body)(Parent *), Parent *parent) {
  int ends[2], line = -1;
  REQUIRE(pipe(ends) == 0);
  pid_t child = fork();
  if (child == 0) {
    line = body(parent);
    _exit(write(ends[1], &line, sizeof line) != sizeof line);
  }
  close(ends[1]);
  if (read(ends[0], &line, sizeof line) != sizeof line) line = -1;
  close(ends[0]);
  REQUIRE(child > 0 && waitpid(child, NULL, 0) == child);
  return line;
}

static int inherited_handles_fail(Parent *parent) {
  uint64_t stream_id = 0;
  KmbCompletion completion;
  size_t count = 0;
  REQUIRE(kmb_client_create_stream(parent->client, "x", 1, &stream_id) == KMB_ERR_FORKED);
  REQUIRE(strstr(kmb_last_error_detail()->message, "parent process") != NULL);
  REQUIRE(kmb_client_close(parent->client, 1000, NULL) == KMB_ERR_FORKED);
  REQUIRE(kmb_queue_poll(parent->queue, &completion, 1, 0, &count, NULL) == KMB_ERR_FORKED);
  kmb_client_disconnect(parent->client);
  return 0;
}

/* The child's own handles have the same indexes as its parent's, which must still fail. */
static int connects(Parent *parent) {
  KmbClient *client = NULL;
  KmbQueue *queue = NULL;
  KmbPage *page = NULL;
  KmbSubscription *subscription = NULL;
  KmbOptions *options = options_for(parent->backend);
  KmbError error = kmb_connect(options, &client, NULL);
  kmb_options_free(options);
  REQUIRE(kmb_queue_new(true, &queue, NULL) == KMB_OK);
  int line = inherited_handles_fail(parent);
  if (line != 0) return line;
  if (strcmp(parent->backend->name, "server") != 0) {
    REQUIRE(error == KMB_ERR_FORKED);
    return 0;
  }
  REQUIRE(error == KMB_OK);
  REQUIRE(kmb_stream_read(client, parent->stream_id, RANGE(0, 1), NULL, &page, NULL) == KMB_OK);
  REQUIRE(page->count == 1);
  kmb_page_free(page);

  /* This wait ends only if the child has timers of its own. */
  uint64_t quiet = stream_for(client, "fork-quiet");
  REQUIRE(kmb_subscription_open(client, STREAM_FROM(quiet, 0), NULL, &subscription, NULL) ==
          KMB_OK);
  REQUIRE(kmb_subscription_next(subscription, 5, &page, NULL) == KMB_OK && page == NULL);
  REQUIRE(kmb_client_close(client, CLOSE_TIMEOUT_MS, NULL) == KMB_OK);
  return 0;
}

static int child_and_grandchild(Parent *parent) {
  KmbAttributes attributes;
  REQUIRE(kmb_page_attributes(parent->page, &attributes, NULL) == KMB_OK);
  kmb_page_free(parent->page);
  int line = connects(parent);
  return line != 0 ? line : in_child(connects, parent);
}

/* Keeps the library's locks busy. */
static void *keep_reading(void *argument) {
  Parent *parent = argument;
  while (!atomic_load(&parent->stop)) {
    KmbPage *page = NULL;
    if (kmb_stream_read(parent->client, parent->stream_id, RANGE(0, 1), NULL, &page, NULL) !=
        KMB_OK) {
      return argument;
    }
    kmb_page_free(page);
  }
  return NULL;
}

/* Children connect to a server, even if another thread was in the library at the fork. They cannot
   use the parent's handles or open its embedded database, and the parent is not disturbed. */
void test_fork(const Backend *backend) {
  Parent parent = {.backend = backend, .client = client_for(backend)};
  parent.stream_id = stream_for(parent.client, "fork");
  append_some(parent.client, parent.stream_id, 1);
  OK(kmb_stream_read(parent.client, parent.stream_id, RANGE(0, 1), NULL, &parent.page, DETAIL));
  OK(kmb_queue_new(true, &parent.queue, DETAIL));
  pthread_t reader;
  CHECK(pthread_create(&reader, NULL, keep_reading, &parent) == 0);
  for (int round = 0; round < 5; round++) {
    int line = in_child(child_and_grandchild, &parent);
    if (!CHECK(line == 0)) fprintf(stderr, "the child failed in line %d\n", line);
  }
  void *failed = NULL;
  atomic_store(&parent.stop, true);
  CHECK(pthread_join(reader, &failed) == 0 && failed == NULL);
  append_some(parent.client, parent.stream_id, 1);
  kmb_page_free(parent.page);
  OK(kmb_queue_close(parent.queue, DETAIL));
  OK(kmb_client_close(parent.client, CLOSE_TIMEOUT_MS, DETAIL));
}
