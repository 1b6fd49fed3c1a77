/* The process: logs, threads, forced panics, and the end. */
#include "harness.h"

#include <dirent.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

typedef struct {
  pthread_mutex_t lock;
  unsigned lines;
  int on_own_thread;
} Lines;

static void on_line(void *user_data, uint32_t level, const char *target, size_t target_len,
                    const char *message, size_t message_len) {
  Lines *lines = user_data;
  char name[32] = "";
  pthread_getname_np(pthread_self(), name, sizeof name);
  pthread_mutex_lock(&lines->lock);
  if (level >= KMB_LOG_LEVEL_ERROR && level <= KMB_LOG_LEVEL_DEBUG && target_len > 0 &&
      message_len > 0 && target != NULL && message != NULL) {
    lines->lines++;
  }
  lines->on_own_thread = strcmp(name, "kimberlite-log") == 0;
  pthread_mutex_unlock(&lines->lock);
}

static unsigned lines_of(Lines *lines) {
  pthread_mutex_lock(&lines->lock);
  unsigned count = lines->lines;
  pthread_mutex_unlock(&lines->lock);
  return count;
}

/* Log lines reach the callback on a thread of their own, and none comes after it was removed. */
void test_log(const Backend *backend) {
  Lines lines = {PTHREAD_MUTEX_INITIALIZER, 0, 0};
  NAMES(KMB_ERR_INVALID_ARGUMENT, "max_level", kmb_log_set_callback(on_line, &lines, 9, DETAIL));
  OK(kmb_log_set_callback(on_line, &lines, KMB_LOG_LEVEL_DEBUG, DETAIL));
  kmb_client_disconnect(client_for(backend));
  while (lines_of(&lines) == 0) poll_pause();
  CHECK(lines_of(&lines) > 0 && lines.on_own_thread);
  OK(kmb_log_set_callback(NULL, NULL, 0, DETAIL));
  unsigned count = lines_of(&lines);
  kmb_client_disconnect(client_for(backend));
  CHECK(lines_of(&lines) == count);
}

static void *one_call(void *argument) {
  KmbClient *client = argument;
  KmbStreamList *list = NULL;
  if (kmb_list_streams(client, NULL, &list, NULL) == KMB_OK) kmb_stream_list_free(list);
  return NULL;
}

/* Whether the library has just the threads that it needs; writes their names. */
static int has_few_threads(char *names, size_t size) {
  unsigned threads = 0, io = 0, strange = 0;
  names[0] = '\0';
  DIR *tasks = opendir("/proc/self/task");
  struct dirent *task;
  while (tasks != NULL && (task = readdir(tasks)) != NULL) {
    char path[300], name[64] = "";
    if (task->d_name[0] == '.' || atoi(task->d_name) == (int)getpid()) continue;
    snprintf(path, sizeof path, "/proc/self/task/%s/comm", task->d_name);
    FILE *comm = fopen(path, "r");
    if (comm == NULL) continue;
    /* Threads that wait for the system stay for a second: earlier tests may have left some. */
    if (fgets(name, sizeof name, comm) != NULL && strcmp(name, "kimberlite-wait\n") != 0) {
      threads++;
      io += strcmp(name, "kimberlite-io\n") == 0;
      strange += strncmp(name, "kimberlite-", 11) != 0;
      snprintf(names + strlen(names), size - strlen(names), "%s", name);
    }
    fclose(comm);
  }
  if (tasks != NULL) closedir(tasks);
  /* Two of the runtime; of an embedded database commit, preparer and at most two for queries. */
  return io == 2 && strange == 0 && threads <= 6;
}

/* The library has a fixed number of threads with names of its own, however many clients there are.
 */
void test_threads(const Backend *backend) {
  enum { CLIENTS = 8, CALLERS = 8 };
  KmbClient *clients[CLIENTS];
  pthread_t callers[CALLERS];
  for (int i = 0; i < CLIENTS; i++) clients[i] = client_for(backend);
  for (int i = 0; i < CALLERS; i++) pthread_create(&callers[i], NULL, one_call, clients[i]);
  for (int i = 0; i < CALLERS; i++) pthread_join(callers[i], NULL);
  /* A thread is listed for a moment after its end, and gets its name only when it first runs. */
  char names[2048];
  uint64_t deadline = now_ms() + 120000;
  int few;
  while (!(few = has_few_threads(names, sizeof names)) && now_ms() < deadline) poll_pause();
  if (!CHECK(few)) fprintf(stderr, "%s", names);
  for (int i = 0; i < CLIENTS; i++) OK(kmb_client_close(clients[i], CLOSE_TIMEOUT_MS, DETAIL));
}

/* Only the development build exports these. */
#pragma weak kmb_test_panic
#pragma weak kmb_test_submit_panic
KmbError kmb_test_panic(KmbDetail **detail_out);
KmbError kmb_test_submit_panic(KmbClient *client, KmbQueue *queue, uint64_t tag,
                               uint64_t *operation_out, KmbDetail **detail_out);

/* A panic becomes an error, within a call and within a submitted operation; the client still works.
 */
void test_panic(const Backend *backend) {
  if (!CHECK(kmb_test_panic != NULL && kmb_test_submit_panic != NULL)) return;
  KmbClient *client = client_for(backend);
  uint64_t stream_id = stream_for(client, "panic");
  KmbQueue *queue = NULL;
  NAMES(KMB_ERR_PANIC, "a forced panic", kmb_test_panic(DETAIL));
  OK(kmb_queue_new(false, &queue, DETAIL));
  OK(kmb_test_submit_panic(client, queue, 1, NULL, DETAIL));
  KmbCompletion completion = completion_of(queue, 1);
  CHECK(completion.error == KMB_ERR_PANIC);
  CHECK(strstr(completion.detail->message, "a forced panic") != NULL);
  kmb_completion_free(&completion);
  append_some(client, stream_id, 1);
  OK(kmb_queue_close(queue, DETAIL));
  OK(kmb_client_close(client, CLOSE_TIMEOUT_MS, DETAIL));
}

/* A shutdown closes everything, results stay valid, and the library can be used again. */
void test_shutdown(const Backend *backend) {
  KmbClient *client = client_for(backend);
  uint64_t stream_id = stream_for(client, "shutdown");
  append_some(client, stream_id, 1);
  KmbQueue *queue = NULL;
  KmbPage *page = NULL;
  KmbReader *reader = NULL;
  KmbCursor *cursor = NULL;
  KmbSubscription *subscription = NULL;
  KmbOptions *options = options_for(backend);
  KmbQueryResult *result = NULL;
  KmbCompletion completion;
  size_t count = 0;
  OK(kmb_queue_new(true, &queue, DETAIL));
  OK(kmb_reader_open(client, stream_id, RANGE(0, 1), NULL, &reader, DETAIL));
  OK(kmb_query_cursor(client, TEXT("SELECT 1"), NULL, 0, 0, 0, NULL, &cursor, DETAIL));
  OK(kmb_subscription_open(client, STREAM_FROM(stream_id, 0), NULL, &subscription, DETAIL));
  OK(kmb_submit_subscription_next(subscription, queue, UINT64_MAX, 1, NULL, DETAIL));
  OK(kmb_stream_read(client, stream_id, RANGE(0, 1), NULL, &page, DETAIL));
  OK(kmb_shutdown(CLOSE_TIMEOUT_MS, DETAIL));
  EXPECT(KMB_ERR_CLOSED, kmb_queue_poll(queue, &completion, 1, 0, &count, DETAIL));
  EXPECT(KMB_ERR_CLOSED, kmb_cursor_next(cursor, &result, DETAIL));
  EXPECT(KMB_ERR_CLOSED, kmb_options_set_tenant(options, 1, DETAIL));
  EXPECT(KMB_ERR_CLOSED, kmb_reader_next(reader, &page, DETAIL));
  CHECK(page->count == 1 && memcmp(page->data, "e0", 2) == 0);
  kmb_page_free(page);
  client = client_for(backend);
  OK(kmb_client_close(client, CLOSE_TIMEOUT_MS, DETAIL));
}
