/*
 * Events that say what they are: a type, a subject and a time, also as CloudEvents.
 *
 *     attributes [ADDRESS [TOKEN CA_FILE]]
 */

#include <inttypes.h>
#include <time.h>

#include "common.h"

static uint64_t append_visit(KmbClient *client) {
  /* cut-begin append */
  uint64_t visits = 0;
  check("create", kmb_client_create_stream(client, "visits", KMB_DATA_CLASS_PHI, &visits), NULL);
  const char *event = "{\"room\": 7}", *type = "visit.created", *subject = "patient/7";
  uint64_t ns = (uint64_t)time(NULL) * 1000000000;

  /* The data comes first, then a column for each attribute, in the order of their numbers. */
  uint32_t attributes =
      1u << KMB_ATTRIBUTE_TYPE | 1u << KMB_ATTRIBUTE_SUBJECT | 1u << KMB_ATTRIBUTE_TIME;
  uint32_t lens[] = {strlen(event), strlen(type), strlen(subject), sizeof ns};
  uint8_t data[64];
  size_t len = (size_t)snprintf((char *)data, sizeof data, "%s%s%s", event, type, subject);
  for (size_t i = 0; i < sizeof ns; i++) data[len++] = (uint8_t)(ns >> 8 * i); /* little-endian */

  KmbDetail *detail = NULL;
  KmbAppended appended;
  KmbAppendOptions options = {.size = sizeof options, .attributes = attributes};
  check("append",
        kmb_stream_append(client, visits, data, len, lens, 1, &options, NULL,
                          &appended, &detail),
        &detail);
  /* cut-end */
  return visits;
}

/* cut-begin read */
/* Returns an attribute of a page's event; it is empty if the event lacks it. */
static KmbBytes value_of(const KmbPage *page, const KmbAttributes *found, size_t index,
                         uint32_t attribute) {
  if (!(found->attributes >> attribute & 1)) return (KmbBytes){found->data, 0};
  for (uint32_t lower = 0; lower < attribute; lower++) {
    if (found->attributes >> lower & 1) index += page->count;
  }
  uint32_t start = index == 0 ? 0 : found->ends[index - 1];
  return (KmbBytes){found->data + start, found->ends[index] - start};
}

static void print_visits(KmbClient *client, uint64_t visits) {
  KmbDetail *detail = NULL;
  KmbPage *page = NULL;
  KmbAttributes found;
  check("read", kmb_stream_read(client, visits, NULL, NULL, &page, &detail), &detail);
  check("attributes", kmb_page_attributes(page, &found, &detail), &detail);
  for (size_t i = 0; i < page->count; i++) {
    KmbBytes type = value_of(page, &found, i, KMB_ATTRIBUTE_TYPE);
    KmbBytes subject = value_of(page, &found, i, KMB_ATTRIBUTE_SUBJECT);
    printf("%.*s %.*s\n", (int)type.len, type.data, (int)subject.len, subject.data);
  }
  kmb_page_free(page);
}
/* cut-end */

static void print_patient(KmbClient *client, uint64_t visits) {
  /* cut-begin filter */
  const char *subject = "patient/7";
  uint32_t len = (uint32_t)strlen(subject);
  KmbFilter filter = {.text = subject, .text_len = len, .lens = &len, .subject_count = 1};
  KmbDetail *detail = NULL;
  KmbPage *page = NULL;
  KmbOrigins origins; /* The events have gaps, so it gives their offsets. */
  KmbReadOptions options = {.size = sizeof options, .max_events = 1000, .filter = &filter};
  check("read", kmb_stream_read(client, visits, &options, NULL, &page, &detail), &detail);
  check("origins", kmb_page_origins(page, &origins, &detail), &detail);
  for (size_t i = 0; i < page->count; i++) {
    printf("offset %" PRIu64 " is about %s\n", origins.offsets[i], subject);
  }
  kmb_page_free(page);
  /* cut-end */
}

static void append_for_doctor(KmbClient *client, uint64_t visits) {
  /* cut-begin acting */
  const char *user = "dr-lee", *purpose = "treatment";
  KmbDetail *detail = NULL;
  KmbClient *doctor = NULL;
  check("acting_for",
        kmb_client_acting_for(client, user, strlen(user), purpose, strlen(purpose), &doctor,
                              &detail),
        &detail);
  append_text(doctor, visits, "{\"room\": 9}");
  kmb_client_disconnect(doctor); /* The connections stay open for `client`. */
  /* cut-end */
}

static void exchange(KmbClient *client, uint64_t visits) {
  /* cut-begin cloudevents */
  const char *json = "{\"specversion\": \"1.0\", \"id\": \"e-1\", \"source\": \"/desk\","
                     " \"type\": \"visit.ended\", \"data\": {\"room\": 7}}";
  KmbDetail *detail = NULL;
  KmbPage *page = NULL, *lines = NULL;
  KmbAttributes found;
  check("parse", kmb_from_cloud_events(json, strlen(json), &page, &detail), &detail);
  check("attributes", kmb_page_attributes(page, &found, &detail), &detail);

  /* A page's data, followed by its columns, is what an append takes. */
  size_t len = page->data_len + found.data_len, values = found.columns * page->count;
  uint8_t *data = malloc(len);
  uint32_t *lens = malloc((page->count + values) * sizeof *lens);
  if (data == NULL || lens == NULL) abort();
  memcpy(data, page->data, page->data_len);
  memcpy(data + page->data_len, found.data, found.data_len);
  memcpy(lens, page->lens, page->count * sizeof *lens);
  for (size_t i = 0; i < values; i++) {
    lens[page->count + i] = found.ends[i] - (i == 0 ? 0 : found.ends[i - 1]);
  }

  KmbAppended appended;
  const char *source = "/clinic/visits";
  KmbAppendOptions options = {.size = sizeof options, .attributes = found.attributes};
  check("append",
        kmb_stream_append(client, visits, data, len, lens, page->count, &options, NULL,
                          &appended, &detail),
        &detail);
  check("format",
        kmb_to_cloud_events_at(data, len, lens, page->count, found.attributes,
                               appended.first_offset, appended.timestamp_ns, source, strlen(source),
                               &lines, &detail),
        &detail);
  printf("%.*s\n", (int)lines->lens[0], lines->data);
  kmb_page_free(lines);
  kmb_page_free(page);
  free(data);
  free(lens);
  /* cut-end */
}

int main(int argc, char **argv) {
  KmbClient *client = connect_with(options_of(argc, argv, 1));
  uint64_t visits = append_visit(client);
  print_visits(client, visits);
  exchange(client, visits);
  print_patient(client, visits);
  append_for_doctor(client, visits);
  kmb_client_disconnect(client);
  return 0;
}
