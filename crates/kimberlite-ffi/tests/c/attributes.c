/* Events with attributes: the four ways to append them, and the columns of a page. */
#include "harness.h"

#include <stdio.h>
#include <stdlib.h>

#define TYPE (1u << KMB_ATTRIBUTE_TYPE)
#define SUBJECT (1u << KMB_ATTRIBUTE_SUBJECT)
#define EVENT_ID (1u << KMB_ATTRIBUTE_EVENT_ID)
#define TIME (1u << KMB_ATTRIBUTE_TIME)
#define METADATA (1u << KMB_ATTRIBUTE_METADATA)

typedef enum { BLOCKING, WITH_KEY, SUBMITTED, SUBMITTED_WITH_KEY, WAYS } Way;

/* Where an append goes, and through which function. */
typedef struct {
  Way way;
  KmbClient *client;
  KmbQueue *queue;
  uint64_t producer_id, stream_id;
  KmbAppended *appended_out;
} Target;

static int is_submitted(Target t) { return t.way == SUBMITTED || t.way == SUBMITTED_WITH_KEY; }

/* Appends at offset 0; a key has the sequence number 1. */
static KmbError start(Target t, const char *text, size_t len, const uint32_t *lens, size_t count,
                      uint32_t attributes, KmbDetail **detail) {
  const uint8_t *data = (const uint8_t *)text;
  KmbAppendOptions options = *AT_OFFSET(0);
  if (t.way == WITH_KEY || t.way == SUBMITTED_WITH_KEY) options = *KEYED_AT(t.producer_id, 1, 0);
  options.attributes = attributes;
  if (is_submitted(t)) {
    return kmb_submit_stream_append(t.client, t.queue, t.stream_id, data, len, lens, count,
                                    &options, NULL, 1, NULL, detail);
  }
  return kmb_stream_append(t.client, t.stream_id, data, len, lens, count, &options, NULL,
                           t.appended_out, detail);
}

/* Appends from memory that is freed at once, and waits for the outcome. */
static KmbError append(Target t, const char *text, size_t len, const uint32_t *lens, size_t count,
                       uint32_t attributes, KmbDetail **detail) {
  char *copy = memcpy(malloc(len), text, len);
  KmbError error = start(t, copy, len, lens, count, attributes, detail);
  free(copy);
  if (error != KMB_OK || !is_submitted(t)) return error;
  KmbCompletion completion = completion_of(t.queue, 1);
  CHECK(completion.kind == KMB_COMPLETION_APPEND);
  error = completion.error;
  if (error == KMB_OK) t.appended_out->first_offset = completion.values[0];
  *detail = completion.detail;
  completion.detail = NULL;
  kmb_completion_free(&completion);
  return error;
}

/* Gives the target a new stream and a new producer. */
static void renew(Target *t, const char *prefix) {
  char name[32];
  snprintf(name, sizeof name, "%s %d", prefix, (int)t->way);
  t->stream_id = stream_for(t->client, name);
  OK(kmb_open_producer(t->client, NULL, &t->producer_id, DETAIL));
}

/* Reads a page and its attributes; the caller frees the page. */
static KmbPage *read_from(Target t, uint64_t offset, KmbAttributes *found) {
  KmbPage *page = NULL;
  memset(found, 0xee, sizeof *found);
  OK(kmb_stream_read(t.client, t.stream_id, RANGE(offset, 10), NULL, &page, DETAIL));
  OK(kmb_page_attributes(page, found, DETAIL));
  return page;
}

/* Each way stores the columns, and a page has those for which one of its events has a value. */
void test_attributes(const Backend *backend) {
#define MINUS_TWO "\xfe\xff\xff\xff\xff\xff\xff\xff"
  const uint32_t lens[] = {1, 2, /* type */ 1, 0, /* subject */ 0, 0, /* time */ 0, 8};
  const uint32_t ends[] = {1, 1, 1, /* time */ 1, 9, 9}, given = TYPE | SUBJECT | TIME;
  KmbAppended appended;
  KmbAttributes found;
  Target t = {BLOCKING, client_for(backend), NULL, 0, 0, &appended};
  OK(kmb_queue_new(false, &t.queue, DETAIL));
  for (; t.way < WAYS; t.way++) {
    renew(&t, "attributes");
    appended.first_offset = 99;
    OK(append(t, TEXT("abct" MINUS_TWO), lens, 2, given, DETAIL));
    CHECK(appended.first_offset == 0);
    int has_key = t.way == WITH_KEY || t.way == SUBMITTED_WITH_KEY;
    EXPECT(has_key ? KMB_OK : KMB_ERR_OFFSET_MISMATCH,
           append(t, TEXT("abct" MINUS_TWO), lens, 2, given, DETAIL));
    EXPECT(has_key ? KMB_ERR_INVALID_ARGUMENT : KMB_ERR_OFFSET_MISMATCH,
           append(t, TEXT("abcu" MINUS_TWO), lens, 2, given, DETAIL));
    CHECK(append_some(t.client, t.stream_id, 1) == 2);

    KmbPage *page = read_from(t, 0, &found);
    CHECK(page->count == 3 && page->data_len == 5 && memcmp(page->data, "abce0", 5) == 0);
    CHECK(found.attributes == (TYPE | TIME) && found.columns == 2 && found.data_len == 9);
    CHECK(memcmp(found.data, "t" MINUS_TWO, 9) == 0 && memcmp(found.ends, ends, sizeof ends) == 0);
    kmb_page_free(page);
    /* The last event has no attributes, and the page behind it has no events. */
    for (uint64_t offset = 2; offset <= 3; offset++) {
      page = read_from(t, offset, &found);
      CHECK(found.attributes == 0 && found.columns == 0 && found.data_len == 0);
      CHECK(found.data != NULL);
      kmb_page_free(page);
    }
  }

  KmbPage *page = read_from(t, 1, &found);
  OK(kmb_queue_close(t.queue, DETAIL));
  OK(kmb_client_close(t.client, CLOSE_TIMEOUT_MS, DETAIL));
  NULLED("page", kmb_page_attributes(NULL, &found, DETAIL));
  NULLED("attributes_out", kmb_page_attributes(page, NULL, DETAIL));
  /* The columns outlive the client, and a call that fails leaves its output alone. */
  CHECK(found.attributes == TIME && found.data_len == 8 && memcmp(found.data, MINUS_TWO, 8) == 0);
  kmb_page_free(page);
}

static void refuses_pointers(Target t, KmbClient *closed_client, KmbQueue *closed_queue) {
  const uint32_t lens[] = {1, 1};
  NULLED("data", start(t, NULL, 2, lens, 1, TYPE, DETAIL));
  NULLED("lens", start(t, TEXT("at"), NULL, 1, TYPE, DETAIL));
  Target bad = t;
  bad.client = NULL;
  NULLED("client", start(bad, TEXT("at"), lens, 1, TYPE, DETAIL));
  bad.client = closed_client;
  NAMES(KMB_ERR_CLOSED, "client", start(bad, TEXT("at"), lens, 1, TYPE, DETAIL));
  bad.client = (KmbClient *)(void *)t.queue;
  NAMES(KMB_ERR_INVALID_ARGUMENT, "client", start(bad, TEXT("at"), lens, 1, TYPE, DETAIL));
  bad = t;
  bad.queue = NULL;
  bad.appended_out = NULL;
  NULLED(is_submitted(t) ? "queue" : "appended_out", start(bad, TEXT("at"), lens, 1, TYPE, DETAIL));
  if (is_submitted(t)) {
    bad.queue = closed_queue;
    NAMES(KMB_ERR_CLOSED, "queue", start(bad, TEXT("at"), lens, 1, TYPE, DETAIL));
  }
}

/* Impossible counts and unknown bits are refused before lens, which is too short, is read. */
static void refuses_numbers(Target t) {
  const uint32_t lens[] = {1, 1}, wrapping[] = {UINT32_MAX, 3};
  const size_t huge[] = {(size_t)KMB_LIMIT_BATCH_EVENTS + 1, SIZE_MAX / 2 + 2, SIZE_MAX};
  const uint32_t unknown[] = {1, METADATA << 1, TYPE | 1u << 31, UINT32_MAX};
  for (size_t i = 0; i < sizeof huge / sizeof huge[0]; i++) {
    NAMES(KMB_ERR_LIMIT_EXCEEDED, "number of events",
          start(t, TEXT("at"), lens, huge[i], TYPE, DETAIL));
  }
  for (size_t i = 0; i < sizeof unknown / sizeof unknown[0]; i++) {
    NAMES(KMB_ERR_INVALID_ARGUMENT, "attributes",
          start(t, TEXT("at"), lens, 1, unknown[i], DETAIL));
  }
  NAMES(KMB_ERR_INVALID_ARGUMENT, "empty", start(t, NULL, 0, NULL, 0, TYPE, DETAIL));
  NAMES(KMB_ERR_INVALID_ARGUMENT, "lens", start(t, TEXT("a"), lens, 1, TYPE, DETAIL));
  NAMES(KMB_ERR_INVALID_ARGUMENT, "lens", start(t, TEXT("att"), lens, 1, TYPE, DETAIL));
  NAMES(KMB_ERR_INVALID_ARGUMENT, "lens", start(t, TEXT("at"), wrapping, 1, TYPE, DETAIL));
  NAMES(KMB_ERR_INVALID_ARGUMENT, "data", start(t, "at", SIZE_MAX, lens, 1, TYPE, DETAIL));
}

/* Appends an event without data and with one attribute. */
static KmbError append_value(Target t, uint32_t attribute, const char *value, size_t len,
                             KmbDetail **detail) {
  const uint32_t lens[] = {0, (uint32_t)len};
  return append(t, value, len, lens, 1, attribute, detail);
}

/* Ends with the longest metadata, which is appended. */
static void refuses_values(Target t) {
  static char text[KMB_LIMIT_METADATA_BYTES + 1];
  memset(text, ' ', sizeof text);
  memcpy(text, "{}", 2);
  const struct {
    uint32_t bit;
    const char *name;
    size_t limit;
  } texts[] = {{TYPE, "event 0's type", KMB_LIMIT_ATTRIBUTE_BYTES},
               {SUBJECT, "event 0's subject", KMB_LIMIT_ATTRIBUTE_BYTES},
               {EVENT_ID, "event 0's event_id", KMB_LIMIT_ATTRIBUTE_BYTES},
               {METADATA, "event 0's metadata", KMB_LIMIT_METADATA_BYTES}};
  for (size_t i = 0; i < sizeof texts / sizeof texts[0]; i++) {
    NOT_UTF8(texts[i].name, append_value(t, texts[i].bit, TEXT(BAD_TEXT), DETAIL));
    NAMES(KMB_ERR_INVALID_ARGUMENT, texts[i].name,
          append_value(t, texts[i].bit, TEXT("{}\0"), DETAIL));
    NAMES(KMB_ERR_LIMIT_EXCEEDED, texts[i].name,
          append_value(t, texts[i].bit, text, texts[i].limit + 1, DETAIL));
    CHECK(last_detail != NULL && last_detail->value == texts[i].limit);
  }
  NAMES(KMB_ERR_INVALID_ARGUMENT, "event 0's time", append_value(t, TIME, text, 7, DETAIL));
  NAMES(KMB_ERR_INVALID_ARGUMENT, "event 0's time", append_value(t, TIME, text, 9, DETAIL));
  CHECK(t.appended_out->first_offset == 99);
  OK(append_value(t, METADATA, text, KMB_LIMIT_METADATA_BYTES, DETAIL));
}

/* Each way refuses bad arguments by name, appends nothing for them, and does not use up the key. */
void test_bad_attributes(const Backend *backend) {
  KmbAppended appended;
  KmbQueue *closed_queue = NULL;
  KmbClient *closed_client = client_for(backend);
  Target t = {BLOCKING, client_for(backend), NULL, 0, 0, &appended};
  OK(kmb_queue_new(false, &t.queue, DETAIL));
  OK(kmb_queue_new(false, &closed_queue, DETAIL));
  OK(kmb_queue_close(closed_queue, DETAIL));
  OK(kmb_client_close(closed_client, CLOSE_TIMEOUT_MS, DETAIL));
  for (; t.way < WAYS; t.way++) {
    renew(&t, "bad attributes");
    appended.first_offset = 99;
    refuses_pointers(t, closed_client, closed_queue);
    refuses_numbers(t);
    refuses_values(t);
  }
  OK(kmb_queue_close(t.queue, DETAIL));
  OK(kmb_client_close(t.client, CLOSE_TIMEOUT_MS, DETAIL));
}
