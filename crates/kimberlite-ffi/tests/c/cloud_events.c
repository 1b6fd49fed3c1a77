/* CloudEvents in JSON, both ways. Neither needs a client. */
#include "harness.h"

#define TYPE (1u << KMB_ATTRIBUTE_TYPE)
#define REQUIRED "\"specversion\":\"1.0\",\"id\":\"i\",\"source\":\"/s\",\"type\":\"t\""

static int is(const uint8_t *data, size_t len, const char *wanted) {
  return len == strlen(wanted) && memcmp(data, wanted, len) == 0;
}

static void reads_json(void) {
  KmbPage *page = NULL;
  KmbAttributes found;
  NULLED("json", kmb_from_cloud_events(NULL, 2, &page, DETAIL));
  NULLED("page_out", kmb_from_cloud_events(TEXT("[]"), NULL, DETAIL));
  NOT_UTF8("json", kmb_from_cloud_events(TEXT(BAD_TEXT), &page, DETAIL));
  NAMES(KMB_ERR_LIMIT_EXCEEDED, "json", kmb_from_cloud_events("[]", SIZE_MAX, &page, DETAIL));
  NAMES(KMB_ERR_INVALID_ARGUMENT, "not JSON", kmb_from_cloud_events(NULL, 0, &page, DETAIL));
  NAMES(KMB_ERR_INVALID_ARGUMENT, "not JSON", kmb_from_cloud_events("[]", 1, &page, DETAIL));
  NAMES(KMB_ERR_INVALID_ARGUMENT, "CloudEvent 1",
        kmb_from_cloud_events(TEXT("[{" REQUIRED "},{}]"), &page, DETAIL));
  NAMES(KMB_ERR_INVALID_ARGUMENT, "subject",
        kmb_from_cloud_events(TEXT("{" REQUIRED ",\"subject\":\"\\n\"}"), &page, DETAIL));
  CHECK(page == NULL);

  if (!OK(kmb_from_cloud_events(TEXT("{" REQUIRED ",\"data\":[7]}"), &page, DETAIL))) return;
  CHECK(page->count == 1 && page->first_offset == 0 && page->timestamps[0] == 0);
  CHECK(is(page->data, page->data_len, "[7]"));
  OK(kmb_page_attributes(page, &found, DETAIL));
  CHECK(found.attributes == (TYPE | 1u << KMB_ATTRIBUTE_EVENT_ID | 1u << KMB_ATTRIBUTE_METADATA));
  CHECK(is(found.data, found.data_len, "ti{\"source\":\"/s\"}"));
  kmb_page_free(page);

  if (!OK(kmb_from_cloud_events(TEXT("[]"), &page, DETAIL))) return;
  CHECK(page->count == 0 && page->data != NULL);
  kmb_page_free(page);
}

static void writes_json(void) {
  const uint8_t data[] = {'1', '2', 't'};
  const uint32_t lens[] = {1, 1, /* type */ 0, 1};
  KmbPage *page = NULL;
  NULLED("data", kmb_to_cloud_events_at(NULL, 3, lens, 2, TYPE, 0, 0, TEXT("/s"), &page, DETAIL));
  NULLED("lens", kmb_to_cloud_events_at(data, 3, NULL, 2, TYPE, 0, 0, TEXT("/s"), &page, DETAIL));
  NULLED("source", kmb_to_cloud_events_at(data, 3, lens, 2, TYPE, 0, 0, NULL, 2, &page, DETAIL));
  NULLED("page_out",
         kmb_to_cloud_events_at(data, 3, lens, 2, TYPE, 0, 0, TEXT("/s"), NULL, DETAIL));
  NOT_UTF8("source",
           kmb_to_cloud_events_at(data, 3, lens, 2, TYPE, 0, 0, TEXT(BAD_TEXT), &page, DETAIL));
  NAMES(KMB_ERR_INVALID_ARGUMENT, "source",
        kmb_to_cloud_events_at(data, 3, lens, 2, TYPE, 0, 0, NULL, 0, &page, DETAIL));
  NAMES(KMB_ERR_LIMIT_EXCEEDED, "source",
        kmb_to_cloud_events_at(data, 3, lens, 2, TYPE, 0, 0, "/s", SIZE_MAX, &page, DETAIL));
  NAMES(KMB_ERR_LIMIT_EXCEEDED, "number of events",
        kmb_to_cloud_events_at(data, 3, lens, SIZE_MAX, TYPE, 0, 0, TEXT("/s"), &page, DETAIL));
  NAMES(KMB_ERR_INVALID_ARGUMENT, "lens",
        kmb_to_cloud_events_at(data, 2, lens, 2, TYPE, 0, 0, TEXT("/s"), &page, DETAIL));
  NAMES(KMB_ERR_INVALID_ARGUMENT, "attributes",
        kmb_to_cloud_events_at(data, 3, lens, 2, UINT32_MAX, 0, 0, TEXT("/s"), &page, DETAIL));
  /* The first line is written before the second event's metadata turns out not to be JSON. */
  NAMES(KMB_ERR_INVALID_ARGUMENT, "metadata",
        kmb_to_cloud_events_at(data, 3, lens, 2, 1u << KMB_ATTRIBUTE_METADATA, 0, 0, TEXT("/s"),
                               &page, DETAIL));
  CHECK(page == NULL);

  if (!OK(kmb_to_cloud_events_at(data, 3, lens, 2, TYPE, 7, 0, TEXT("/s"), &page, DETAIL))) return;
  CHECK(page->count == 2);
  CHECK(is(page->data + page->ends[0], page->lens[1],
           "{\"specversion\":\"1.0\",\"id\":\"8\",\"source\":\"/s\",\"type\":\"t\",\"data\":2}"));
  kmb_page_free(page);
}

static void writes_ids_with_the_commit_time(void) {
  const uint8_t data[] = {'1', '2', 't'};
  const uint32_t lens[] = {1, 1, /* type */ 0, 1};
  KmbPage *page = NULL;
  NULLED("data", kmb_to_cloud_events_at(NULL, 3, lens, 2, TYPE, 7, 9, TEXT("/s"), &page, DETAIL));
  NULLED("lens", kmb_to_cloud_events_at(data, 3, NULL, 2, TYPE, 7, 9, TEXT("/s"), &page, DETAIL));
  NULLED("source", kmb_to_cloud_events_at(data, 3, lens, 2, TYPE, 7, 9, NULL, 2, &page, DETAIL));
  NULLED("page_out",
         kmb_to_cloud_events_at(data, 3, lens, 2, TYPE, 7, 9, TEXT("/s"), NULL, DETAIL));
  NOT_UTF8("source",
           kmb_to_cloud_events_at(data, 3, lens, 2, TYPE, 7, 9, TEXT(BAD_TEXT), &page, DETAIL));
  NAMES(KMB_ERR_INVALID_ARGUMENT, "source",
        kmb_to_cloud_events_at(data, 3, lens, 2, TYPE, 7, 9, NULL, 0, &page, DETAIL));
  NAMES(KMB_ERR_LIMIT_EXCEEDED, "number of events",
        kmb_to_cloud_events_at(data, 3, lens, SIZE_MAX, TYPE, 7, 9, TEXT("/s"), &page, DETAIL));
  NAMES(KMB_ERR_INVALID_ARGUMENT, "lens",
        kmb_to_cloud_events_at(data, 2, lens, 2, TYPE, 7, 9, TEXT("/s"), &page, DETAIL));
  NAMES(KMB_ERR_INVALID_ARGUMENT, "attributes",
        kmb_to_cloud_events_at(data, 3, lens, 2, UINT32_MAX, 7, 9, TEXT("/s"), &page, DETAIL));
  CHECK(page == NULL);

  if (!OK(kmb_to_cloud_events_at(data, 3, lens, 2, TYPE, 7, 9, TEXT("/s"), &page, DETAIL))) return;
  CHECK(page->count == 2);
  CHECK(is(page->data + page->ends[0], page->lens[1],
           "{\"specversion\":\"1.0\",\"id\":\"8-9\",\"source\":\"/s\",\"type\":\"t\",\"data\":2}"));
  kmb_page_free(page);
}

/* Both directions give a page, and refuse bad arguments by name without giving one. */
void test_cloud_events(void) {
  reads_json();
  writes_json();
  writes_ids_with_the_commit_time();
}
