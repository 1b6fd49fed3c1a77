/* The steps of an aggregate's command. The client core's tests cover the rules themselves. */
#include "ways.h"

/* Takes a step with no event, or with one of one byte. Returns the page's size in `count`. */
static KmbError step_with(Way w, uint64_t stream, const char *subject, const char *event,
                          const KmbAppendOptions *options, KmbAggregate *aggregate, size_t *count) {
  const uint32_t lens[] = {1};
  const uint8_t *data = (const uint8_t *)event;
  const size_t events = event != NULL, subject_len = subject ? strlen(subject) : 0;
  KmbPage *page = NULL;
  KmbError error =
      w.is_submitted
          ? kmb_submit_aggregate_step(w.client, w.queue, stream, subject, subject_len, data, events,
                                      lens, events, options, aggregate, NULL, 1, NULL, DETAIL)
          : kmb_aggregate_step(w.client, stream, subject, subject_len, data, events, lens, events,
                               options, aggregate, NULL, &page, DETAIL);
  if (w.is_submitted && error == KMB_OK) {
    KmbCompletion done = completion_of(w.queue, 1);
    *DETAIL = done.detail;
    page = done.result;
    if (page != NULL) *aggregate = *(const KmbAggregate *)(uintptr_t)done.values[0];
    error = done.error;
  }
  if (page != NULL) *count = page->count;
  kmb_page_free(page);
  return error;
}

static KmbError step(Way w, uint64_t stream, const char *subject, const char *event,
                     KmbAggregate *aggregate, size_t *count) {
  return step_with(w, stream, subject, event, NULL, aggregate, count);
}

static void commands(Way w) {
  const uint64_t s = stream_for(w.client, own_name(w, "aggregate"));
  KmbAggregate first = {.size = sizeof first}, wrong = first;
  size_t count = 9;
  NULLED("aggregate", step(w, s, "a", NULL, NULL, &count));
  NOT_UTF8("subject", step(w, s, BAD_TEXT, NULL, &first, &count));
  NAMES(KMB_ERR_INVALID_ARGUMENT, "subject", step(w, s, "", NULL, &first, &count));
  wrong.flags = 1u << 30;
  NAMES(KMB_ERR_INVALID_ARGUMENT, "flags", step(w, s, "a", NULL, &wrong, &count));
  wrong.size = 16;
  NAMES(KMB_ERR_INVALID_ARGUMENT, "size", step(w, s, "a", NULL, &wrong, &count));

  OK(step(w, s, "a", NULL, &first, &count));
  CHECK(count == 0 && (first.flags & KMB_AGGREGATE_RESET) && (first.flags & KMB_AGGREGATE_DECIDE));
  KmbAggregate second = first;
  OK(step(w, s, "a", "x", &first, &count));
  CHECK((first.flags & KMB_AGGREGATE_COMMITTED) && first.event_count == 1);
  OK(step(w, s, "a", "y", &second, &count));
  CHECK(second.flags == KMB_AGGREGATE_STARTED && second.conflicts == 1);
  OK(step(w, s, "a", NULL, &second, &count));
  CHECK(count == 1 && second.last_timestamp_ns == first.last_timestamp_ns);
}

static void repeats(Way w) {
  const uint64_t s = stream_for(w.client, own_name(w, "repeated"));
  KmbAggregate first = {.size = sizeof first}, again = first;
  size_t count = 0;
  KmbAppendOptions o = {.size = sizeof o, .request_id_len = 3};
  NULLED("request_id", step_with(w, s, "a", NULL, &o, &first, &count));
  o.request_id = BAD_TEXT;
  NOT_UTF8("request_id", step_with(w, s, "a", NULL, &o, &first, &count));

  o.request_id = "r-1";
  OK(step_with(w, s, "a", NULL, &o, &first, &count));
  CHECK((first.flags & KMB_AGGREGATE_DECIDE) && !(first.flags & KMB_AGGREGATE_REPEATED));
  OK(step_with(w, s, "a", "x", &o, &first, &count));
  CHECK((first.flags & KMB_AGGREGATE_COMMITTED) && first.commit_position > 0);
  append_some(w.client, s, 1);
  OK(step_with(w, s, "a", NULL, &o, &again, &count));
  CHECK((again.flags & KMB_AGGREGATE_DECIDE) && (again.flags & KMB_AGGREGATE_REPEATED));
  CHECK(count == 1 && again.commit_position == first.commit_position);
}

/* The second of two competing commands loads again, a repeated request returns the position of its
 * first commit, and bad arguments are rejected. */
void test_aggregates(const Backend *backend) {
  both_ways(backend, commands);
  both_ways(backend, repeats);
}
