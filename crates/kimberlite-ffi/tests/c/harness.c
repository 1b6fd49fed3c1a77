#include "harness.h"

#include <stdio.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

KmbDetail *last_detail = NULL;
const char *test_folder = "/tmp";

static unsigned checks = 0;
static unsigned failures = 0;

unsigned checks_made(void);
unsigned checks_failed(void);

unsigned checks_made(void) { return checks; }
unsigned checks_failed(void) { return failures; }

int check(int holds, const char *what, const char *file, int line) {
  checks++;
  if (!holds) {
    failures++;
    fprintf(stderr, "%s:%d: does not hold: %s\n", file, line, what);
    if (last_detail != NULL) fprintf(stderr, "  last detail: %s\n", last_detail->message);
  }
  return holds;
}

KmbDetail **fresh_detail(void) {
  kmb_detail_free(last_detail);
  last_detail = NULL;
  return &last_detail;
}

int expect(KmbError wanted, KmbError got, const char *call, const char *file, int line) {
  checks++;
  int right = wanted == got;
  /* There is a detail exactly if the call failed, and it has the same number. */
  int told = got == KMB_OK ? last_detail == NULL
                           : last_detail != NULL && last_detail->code == got &&
                                 last_detail->message_len == strlen(last_detail->message);
  if (!right || !told) {
    failures++;
    fprintf(stderr, "%s:%d: %s gave %s instead of %s: %s\n", file, line, call,
            kmb_error_name(got), kmb_error_name(wanted),
            last_detail == NULL ? "(no detail)" : last_detail->message);
  }
  return right && told;
}

int detail_names(const char *argument) {
  return last_detail != NULL && strstr(last_detail->message, argument) != NULL;
}

int last_names(const char *argument) {
  const KmbDetail *detail = kmb_last_error_detail();
  return detail != NULL && strstr(detail->message, argument) != NULL;
}

KmbOptions *options_for(const Backend *backend) {
  KmbOptions *options = NULL;
  OK(kmb_options_new(&options, DETAIL));
  OK(kmb_options_add_address(options, backend->address, strlen(backend->address), DETAIL));
  OK(kmb_options_set_tenant(options, backend->tenant_id, DETAIL));
  OK(kmb_options_set_auth_token(options, backend->token, strlen(backend->token), DETAIL));
  return options;
}

KmbClient *client_for(const Backend *backend) {
  KmbOptions *options = options_for(backend);
  KmbClient *client = NULL;
  if (!OK(kmb_connect(options, &client, DETAIL))) {
    fprintf(stderr, "could not connect to %s, which every other test needs\n", backend->address);
    exit(1);
  }
  kmb_options_free(options);
  return client;
}

uint64_t stream_for(KmbClient *client, const char *name) {
  uint64_t stream_id = 0;
  OK(kmb_stream_create(client, name, strlen(name), KMB_DATA_CLASS_NON_PHI, 0, NULL, &stream_id,
                       DETAIL));
  return stream_id;
}

uint64_t append_some(KmbClient *client, uint64_t stream_id, uint32_t count) {
  char *data = malloc(16 * (size_t)count);
  uint32_t *lens = malloc(sizeof(uint32_t) * count);
  size_t data_len = 0;
  for (uint32_t i = 0; i < count; i++) {
    lens[i] = (uint32_t)snprintf(data + data_len, 16, "e%u", (unsigned)i);
    data_len += lens[i];
  }
  KmbAppended appended;
  memset(&appended, 0xee, sizeof appended);
  OK(kmb_stream_append(client, stream_id, (const uint8_t *)data, data_len, lens, count, NULL, NULL,
                       &appended, DETAIL));
  CHECK(appended.count == count && appended.reserved == 0);
  free(data);
  free(lens);
  return appended.first_offset;
}

KmbCompletion completion_of(KmbQueue *queue, uint64_t tag) {
  for (;;) {
    KmbCompletion completion;
    size_t count = 0;
    if (!OK(kmb_queue_poll(queue, &completion, 1, 1000, &count, DETAIL))) break;
    if (count == 0) continue;
    CHECK(completion.tag == tag);
    if (completion.tag == tag) return completion;
    kmb_completion_free(&completion);
  }
  KmbCompletion none;
  memset(&none, 0, sizeof none);
  none.error = KMB_ERR_UNKNOWN;
  return none;
}

uint64_t now_ms(void) {
  struct timespec now;
  clock_gettime(CLOCK_MONOTONIC, &now);
  return (uint64_t)now.tv_sec * 1000 + (uint64_t)now.tv_nsec / 1000000;
}

void poll_pause(void) { nanosleep(&(struct timespec){0, 2 * 1000 * 1000}, NULL); }

static void *wait_for_page(void *argument) {
  Waiter *waiter = argument;
  waiter->thread_id = syscall(SYS_gettid);
  waiter->error = kmb_subscription_next(waiter->subscription, UINT64_MAX, &waiter->page, NULL);
  return NULL;
}

/* The scheduler's state of a thread: 'S' while it is blocked, and 0 if it has exited. */
static char thread_state(long thread_id) {
  char path[64], state = 0;
  snprintf(path, sizeof path, "/proc/self/task/%ld/stat", thread_id);
  FILE *file = fopen(path, "r");
  if (file == NULL) return 0;
  if (fscanf(file, "%*d (%*[^)]) %c", &state) != 1) state = 0;
  fclose(file);
  return state;
}

void waiter_start(Waiter *waiter, KmbSubscription *subscription) {
  waiter->subscription = subscription;
  waiter->thread_id = 0;
  waiter->page = NULL;
  if (!CHECK(pthread_create(&waiter->thread, NULL, wait_for_page, waiter) == 0)) exit(1);
  while (waiter->thread_id == 0) poll_pause();
  char state;
  while ((state = thread_state(waiter->thread_id)) != 'S' && state != 0) poll_pause();
  CHECK(state == 'S');
}

void waiter_expect_closed(Waiter *waiter) {
  pthread_join(waiter->thread, NULL);
  CHECK(waiter->error == KMB_ERR_CLOSED && waiter->page == NULL);
  kmb_page_free(waiter->page);
}
