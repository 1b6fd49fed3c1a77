/* KmbAppendOptions: expected offsets, keys, idempotency and subject conditions. */
#include "ways.h"

#define SUBJECT_AND_ID (1u << KMB_ATTRIBUTE_SUBJECT | 1u << KMB_ATTRIBUTE_EVENT_ID)

static const uint32_t ones[] = {1, 1, 1};
static const KmbAppendOptions defaults = {.size = sizeof defaults, .attributes = SUBJECT_AND_ID};

/* The offset that the last successful call returned. */
static uint64_t offset;
/* Its KMB_REPEAT_* value. */
static uintptr_t repeat;

static KmbError completed(Way w, KmbError submitted, KmbDetail **detail) {
  if (submitted != KMB_OK) return submitted;
  KmbCompletion done = completion_of(w.queue, 1);
  KmbTransacted *transacted = done.kind == KMB_COMPLETION_TRANSACT ? done.result : NULL;
  repeat = transacted != NULL ? kmb_transacted_repeat(transacted) : (uintptr_t)done.result;
  offset = transacted != NULL ? transacted->first_offsets[0] : done.values[0];
  *detail = done.detail;
  done.detail = NULL;
  kmb_completion_free(&done);
  return done.error;
}

/* Appends one event, given as one letter each for its data, subject and id. */
static KmbError append(Way w, uint64_t stream, const char *event, const KmbAppendOptions *options,
                       KmbDetail **detail) {
  const uint8_t *data = (const uint8_t *)event;
  size_t len = strlen(event);
  if (w.is_submitted) {
    KmbError error = kmb_submit_stream_append(w.client, w.queue, stream, data, len, ones, 1,
                                              options, NULL, 1, NULL, detail);
    return completed(w, error, detail);
  }
  KmbAppended done = {0};
  KmbError error =
      kmb_stream_append(w.client, stream, data, len, ones, 1, options, NULL, &done, detail);
  offset = done.first_offset;
  repeat = done.reserved;
  return error;
}

static KmbError transact_one(Way w, uint64_t stream, const char *event,
                             const KmbAppendOptions *options, KmbDetail **detail) {
  const uint8_t *data = (const uint8_t *)event;
  size_t len = strlen(event);
  KmbStreamPart part = {stream, KMB_ANY_OFFSET, 1};
  if (w.is_submitted) {
    KmbError error = kmb_submit_transact_with(w.client, w.queue, &part, 1, 0, data, len, ones,
                                              options, NULL, 1, NULL, detail);
    return completed(w, error, detail);
  }
  KmbTransacted *done = NULL;
  KmbError error =
      kmb_transact_with(w.client, &part, 1, 0, data, len, ones, options, NULL, &done, detail);
  if (done != NULL) offset = done->first_offsets[0];
  repeat = kmb_transacted_repeat(done);
  kmb_transacted_free(done);
  return error;
}

static void offsets_and_keys(Way w) {
  uint64_t s = stream_for(w.client, own_name(w, "options"));
  CHECK(OK(append(w, s, "a", NULL, DETAIL)) && offset == 0);
  CHECK(OK(transact_one(w, s, "b", NULL, DETAIL)) && offset == 1);
  KmbAppendOptions options = defaults;
  options.flags = KMB_APPEND_EXPECT_OFFSET;
  EXPECT(KMB_ERR_OFFSET_MISMATCH, append(w, s, "cs1", &options, DETAIL));
  CHECK(kmb_detail_stream_id(last_detail) == s && kmb_detail_stream_id(NULL) == 0);
  options.flags |= KMB_APPEND_WITH_KEY;
  options.expected_offset = 2;
  options.key_sequence = 1;
  OK(kmb_open_producer(w.client, NULL, &options.key_producer_id, DETAIL));
  for (int i = 0; i < 2; i++) CHECK(OK(append(w, s, "cs1", &options, DETAIL)) && offset == 2);
}

static void ids_and_subjects(Way w) {
  uint64_t s = stream_for(w.client, own_name(w, "conditional"));
  uint64_t t = stream_for(w.client, own_name(w, "conditional other"));
  KmbSubjectCondition conditions[] = {{s, 0, TEXT("r")}, {s, 0, TEXT("s")}};
  KmbAppendOptions options = defaults;
  options.flags = KMB_APPEND_IDEMPOTENT | KMB_APPEND_REPORT_REPEAT;
  options.conditions = conditions;
  options.condition_count = 2;
  for (int i = 0; i < 2; i++) {
    CHECK(OK(transact_one(w, t, "as1", &options, DETAIL)) && offset == 0);
    CHECK(repeat == (i == 0 ? KMB_REPEAT_NO : KMB_REPEAT_YES));
    CHECK(OK(append(w, s, "as1", &options, DETAIL)) && offset == 0);
    CHECK(repeat == (i == 0 ? KMB_REPEAT_NO : KMB_REPEAT_YES));
  }
  /* Without the flag, the result of a repeat is identical to the original. */
  options.flags = KMB_APPEND_IDEMPOTENT;
  CHECK(OK(append(w, s, "as1", &options, DETAIL)) && repeat == 0);
  CHECK(kmb_transacted_repeat(NULL) == KMB_REPEAT_UNKNOWN);
  EXPECT(KMB_ERR_EVENT_ID_CONFLICT, transact_one(w, t, "bs1", &options, DETAIL));
  CHECK(kmb_detail_stream_id(last_detail) == t);
  NAMES(KMB_ERR_OFFSET_MISMATCH, "condition 1", transact_one(w, t, "bs2", &options, DETAIL));
  CHECK(kmb_detail_stream_id(last_detail) == s && last_detail->value == 1);
  conditions[1].since_offset = 1;
  CHECK(OK(append(w, s, "bs2", &options, DETAIL)) && offset == 1);
}

static void stream_names(Way w) {
  const char *name = own_name(w, "by name");
  KmbAppendOptions options = defaults;
  KmbReadOptions read = {.size = sizeof read, .max_events = 9};
  read.stream_name = options.stream_name = name;
  read.stream_name_len = options.stream_name_len = strlen(name);
  EXPECT(KMB_ERR_STREAM_NOT_FOUND, append(w, 0, "as1", &options, DETAIL));
  uint64_t s = stream_for(w.client, name);
  CHECK(OK(append(w, 0, "as1", &options, DETAIL)) && offset == 0);
  NAMES(KMB_ERR_INVALID_ARGUMENT, "stream_id", append(w, s, "as1", &options, DETAIL));
  NAMES(KMB_ERR_INVALID_ARGUMENT, "stream_name", transact_one(w, s, "as1", &options, DETAIL));
  /* The struct of an older header ends before the name. */
  options.size = offsetof(KmbAppendOptions, stream_name);
  CHECK(OK(append(w, s, "bs2", &options, DETAIL)) && offset == 1);

  KmbPage *page = NULL;
  KmbReader *reader = NULL;
  CHECK(OK(kmb_stream_read(w.client, 0, &read, NULL, &page, DETAIL)) && page->count == 2);
  kmb_page_free(page);
  OK(kmb_reader_open(w.client, 0, &read, NULL, &reader, DETAIL));
  CHECK(OK(kmb_reader_next(reader, &page, DETAIL)) && page->count == 2);
  kmb_page_free(page);
  OK(kmb_reader_close(reader, DETAIL));
  read.stream_name_len = 0;
  NAMES(KMB_ERR_INVALID_ARGUMENT, "name", kmb_stream_read(w.client, 0, &read, NULL, &page, DETAIL));
  read.stream_name_len = SIZE_MAX;
  NAMES(KMB_ERR_LIMIT_EXCEEDED, "name", kmb_stream_read(w.client, 0, &read, NULL, &page, DETAIL));
  read.stream_name = BAD_TEXT;
  read.stream_name_len = strlen(BAD_TEXT);
  NOT_UTF8("stream_name", kmb_stream_read(w.client, 0, &read, NULL, &page, DETAIL));
  read.stream_name = NULL;
  NULLED("stream_name", kmb_stream_read(w.client, 0, &read, NULL, &page, DETAIL));
}

#define REJECTED(number, argument, function, change)                                               \
  do {                                                                                             \
    KmbSubjectCondition condition = {s, 0, TEXT("s")};                                             \
    KmbAppendOptions options = defaults;                                                           \
    options.conditions = &condition;                                                               \
    options.condition_count = 1;                                                                   \
    change;                                                                                        \
    NAMES(KMB_ERR_##number, argument, function(w, s, "as1", &options, DETAIL));                    \
    CHECK(kmb_detail_stream_id(last_detail) == 0);                                                 \
  } while (0)

static void bad_options(Way w) {
  uint64_t s = stream_for(w.client, own_name(w, "bad options"));
  REJECTED(INVALID_ARGUMENT, "size", append, options.size = 0);
  REJECTED(INVALID_ARGUMENT, "flags", append, options.flags = 1u << 31);
  REJECTED(INVALID_ARGUMENT, "reserved", append, options.reserved = 1);
  REJECTED(INVALID_ARGUMENT, "KMB_APPEND_EXPECT_OFFSET", append, options.expected_offset = 1);
  REJECTED(INVALID_ARGUMENT, "KMB_APPEND_WITH_KEY", append, options.key_sequence = 1);
  REJECTED(INVALID_ARGUMENT, "producer_id", append, options.flags = KMB_APPEND_WITH_KEY);
  REJECTED(INVALID_ARGUMENT, "KMB_APPEND_CREATE_STREAM", append, options.create_stream = 1);
  REJECTED(INVALID_ARGUMENT, "name", transact_one, options.flags = KMB_APPEND_CREATE_STREAM);
  REJECTED(INVALID_DATA_CLASS, "data_class", append,
           (options.flags = KMB_APPEND_CREATE_STREAM, options.create_stream = 256));
  REJECTED(NULL_POINTER, "traceparent", append, options.traceparent_len = 1);
  REJECTED(NULL_POINTER, "conditions", append, options.conditions = NULL);
  REJECTED(LIMIT_EXCEEDED, "conditions", append, options.condition_count = SIZE_MAX);
  REJECTED(NULL_POINTER, "subject", append, condition.subject = NULL);
  REJECTED(INVALID_UTF8, "subject", append, condition.subject = "\xff");
  REJECTED(INVALID_ARGUMENT, "subject", append, condition.subject_len = 0);
  REJECTED(LIMIT_EXCEEDED, "subject", append, condition.subject_len = SIZE_MAX);
  REJECTED(INVALID_ARGUMENT, "stream", transact_one, condition.stream_id = 0);
  REJECTED(INVALID_ARGUMENT, "expected", transact_one, options.flags = KMB_APPEND_EXPECT_OFFSET);
  CHECK(OK(append(w, s, "a", NULL, DETAIL)) && offset == 0);
}

enum { EVENTS = 500, EVENT_BYTES = 99, BUFFER_BYTES = EVENTS * (EVENT_BYTES + 1), BATCHES = 8 };

/* Refilling or releasing a buffer never changes the events of a pending append. */
static void send_buffers(Way w) {
  uint64_t s = stream_for(w.client, own_name(w, "buffers"));
  KmbAppendOptions options = defaults;
  options.flags = KMB_APPEND_FROM_BUFFER;
  options.attributes = 1u << KMB_ATTRIBUTE_SUBJECT;
  uint32_t lens[2 * EVENTS];
  for (int i = 0; i < 2 * EVENTS; i++) lens[i] = i < EVENTS ? EVENT_BYTES : 1;
  uint8_t *buffer = NULL;
  for (int i = 0; i < BATCHES; i++) {
    KmbAppended done;
    OK(kmb_buffer_reserve(BUFFER_BYTES, &buffer, DETAIL));
    memset(buffer, 'a' + i, BUFFER_BYTES);
    OK(w.is_submitted ? kmb_submit_stream_append(w.client, w.queue, s, buffer, BUFFER_BYTES, lens,
                                                 EVENTS, &options, NULL, 1, NULL, DETAIL)
                      : kmb_stream_append(w.client, s, buffer, BUFFER_BYTES, lens, EVENTS, &options,
                                          NULL, &done, DETAIL));
  }
  CHECK(OK(kmb_buffer_reserve(0, &buffer, DETAIL)) && buffer == NULL);
  for (int i = 0; i < BATCHES && w.is_submitted; i++) OK(completed(w, KMB_OK, DETAIL));
  for (int i = 0; i < BATCHES; i++) {
    static uint8_t wanted[EVENTS * EVENT_BYTES];
    memset(wanted, 'a' + i, sizeof wanted);
    KmbPage *page = NULL;
    OK(kmb_stream_read(w.client, s, RANGE((uint64_t)i * EVENTS, EVENTS), NULL, &page, DETAIL));
    CHECK(page->count == EVENTS && memcmp(page->data, wanted, sizeof wanted) == 0);
    kmb_page_free(page);
  }
}

static void bad_buffers(Way w) {
  uint64_t s = stream_for(w.client, own_name(w, "bad buffers"));
  REJECTED(INVALID_ARGUMENT, "kmb_buffer_reserve", append, options.flags = KMB_APPEND_FROM_BUFFER);
  REJECTED(INVALID_ARGUMENT, "transaction", transact_one, options.flags = KMB_APPEND_FROM_BUFFER);
  KmbAppendOptions options = {.size = sizeof options, .flags = KMB_APPEND_FROM_BUFFER};
  uint8_t *buffer = NULL;
  NULLED("buffer_inout", kmb_buffer_reserve(1, NULL, DETAIL));
  NAMES(KMB_ERR_LIMIT_EXCEEDED, "capacity", kmb_buffer_reserve(SIZE_MAX, &buffer, DETAIL));
  OK(kmb_buffer_reserve(2, &buffer, DETAIL));
  uint8_t *first = memcpy(buffer, "a", 2);
  OK(append(w, s, (char *)buffer, &options, DETAIL));
  KmbAppended done;
  NAMES(KMB_ERR_INVALID_ARGUMENT, "already",
        kmb_stream_append(w.client, s, buffer, 1, ones, 1, &options, NULL, &done, DETAIL));
  CHECK(OK(kmb_buffer_reserve(2, &buffer, DETAIL)) && buffer == first);
  NAMES(KMB_ERR_INVALID_ARGUMENT, "data_len",
        kmb_stream_append(w.client, s, buffer, SIZE_MAX, ones, 1, &options, NULL, &done, DETAIL));
  OK(kmb_buffer_reserve(0, &buffer, DETAIL));
  NAMES(KMB_ERR_INVALID_ARGUMENT, "released", kmb_buffer_reserve(0, &first, DETAIL));
}

/* Each option takes effect, and invalid options append nothing. */
void test_append_options(const Backend *backend) {
  both_ways(backend, offsets_and_keys);
  both_ways(backend, ids_and_subjects);
  both_ways(backend, stream_names);
  both_ways(backend, bad_options);
  both_ways(backend, send_buffers);
  both_ways(backend, bad_buffers);
}
