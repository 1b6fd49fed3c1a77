/* The steps of commands, in both forms. The client core's tests cover the rules themselves. */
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
  CHECK(!(second.flags & (KMB_AGGREGATE_DECIDE | KMB_AGGREGATE_COMMITTED)));
  CHECK(second.conflicts == 1);
  OK(step(w, s, "a", NULL, &second, &count));
  CHECK(count == 1 && second.last_timestamp_ns == first.last_timestamp_ns);

  /* A saved state has five numbers, from which a program computes its version. */
  KmbAggregate saved = {.size = sizeof saved,
                        .resume_offset = first.resume_offset,
                        .position = first.position,
                        .event_count = first.event_count,
                        .last_offset = first.last_offset,
                        .last_timestamp_ns = first.last_timestamp_ns};
  const uint64_t version = first.last_offset + 1 + first.last_timestamp_ns / 1000;
  EXPECT(KMB_ERR_OFFSET_MISMATCH,
         step_with(w, s, "a", NULL, AT_OFFSET(version + 1), &saved, &count));
  OK(step_with(w, s, "a", NULL, AT_OFFSET(version), &saved, &count));
  CHECK(count == 0 && (saved.flags & KMB_AGGREGATE_DECIDE) && !(saved.flags & KMB_AGGREGATE_RESET));
  OK(step_with(w, s, "a", "z", AT_OFFSET(version), &saved, &count));
  CHECK((saved.flags & KMB_AGGREGATE_COMMITTED) && saved.event_count == 2);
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

/* A command with two parts, laid out as a completion returns it. */
typedef struct {
  KmbCommand command;
  KmbCommandPart parts[2];
} Transfer;

/* The text of a transfer: the request id, the fingerprint and the two subjects. */
#define TRANSFER_TEXT "r1fab"

static Transfer transfer_in(uint64_t stream) {
  const KmbCommandPart part = {.size = sizeof part, .stream_id = stream, .subject_len = 1};
  const KmbCommand command = {.size = sizeof command, .request_id_len = 2, .fingerprint_len = 1};
  return (Transfer){command, {part, part}};
}

/* Takes a step with no events, or with one of one byte for each part. */
static KmbError transfer_step(Way w, Transfer *t, const char *text, const char *events) {
  const uint32_t lens[] = {1, 1};
  const uint8_t *bytes = (const uint8_t *)text, *data = (const uint8_t *)events;
  const size_t data_len = events ? 2 : 0;
  t->parts[0].new_events = t->parts[1].new_events = events != NULL;
  KmbPage *page = NULL;
  KmbError error =
      w.is_submitted
          ? kmb_submit_command_step(w.client, w.queue, &t->command, t->parts, 2, bytes,
                                    strlen(text), data, data_len, lens, NULL, 1, NULL, DETAIL)
          : kmb_command_step(w.client, &t->command, t->parts, 2, bytes, strlen(text), data,
                             data_len, lens, NULL, &page, DETAIL);
  if (w.is_submitted && error == KMB_OK) {
    KmbCompletion done = completion_of(w.queue, 1);
    *DETAIL = done.detail;
    page = done.result;
    error = done.error;
    if (page != NULL) {
      CHECK(done.values[1] == 2);
      *t = *(const Transfer *)(uintptr_t)done.values[0];
    }
  }
  if (page != NULL) CHECK(page->count == t->parts[0].page_events + t->parts[1].page_events);
  kmb_page_free(page);
  return error;
}

static void bad_transfers(Way w) {
  const Transfer good = transfer_in(stream_for(w.client, own_name(w, "bad_transfers")));
  Transfer t = good;
  NAMES(KMB_ERR_INVALID_ARGUMENT, "subject_len", transfer_step(w, &t, "r1fa", NULL));
  NAMES(KMB_ERR_INVALID_ARGUMENT, "share", transfer_step(w, &t, "r1faa", NULL));
  NOT_UTF8("subject", transfer_step(w, &t, "r1fa\xff", NULL));
  NAMES(KMB_ERR_INVALID_ARGUMENT, "DECIDE", transfer_step(w, &t, TRANSFER_TEXT, "xy"));
  t.parts[1].size = 16;
  NAMES(KMB_ERR_INVALID_ARGUMENT, "size", transfer_step(w, &t, TRANSFER_TEXT, NULL));
  t = good;
  t.command.flags = 1u << 30;
  NAMES(KMB_ERR_INVALID_ARGUMENT, "flags", transfer_step(w, &t, TRANSFER_TEXT, NULL));
  KmbPage *page = NULL;
  NULLED("command", kmb_command_step(w.client, NULL, t.parts, 2, NULL, 0, NULL, 0, NULL, NULL,
                                     &page, DETAIL));
  NULLED("parts", kmb_command_step(w.client, &t.command, NULL, 2, NULL, 0, NULL, 0, NULL, NULL,
                                   &page, DETAIL));
}

static void transfers(Way w) {
  const Transfer start = transfer_in(stream_for(w.client, own_name(w, "transfers")));
  Transfer first = start;
  OK(transfer_step(w, &first, TRANSFER_TEXT, NULL));
  CHECK((first.command.flags & KMB_COMMAND_DECIDE) && first.parts[0].version == 0);
  OK(transfer_step(w, &first, TRANSFER_TEXT, "xy"));
  CHECK((first.command.flags & KMB_COMMAND_COMMITTED) && first.parts[1].last_offset == 1);

  Transfer again = start;
  EXPECT(KMB_ERR_EVENT_ID_CONFLICT, transfer_step(w, &again, "r1gab", NULL));
  OK(transfer_step(w, &again, TRANSFER_TEXT, NULL));
  CHECK((again.command.flags & KMB_COMMAND_DONE) && (again.command.flags & KMB_COMMAND_REPEATED));
  CHECK(again.command.commit_position == first.command.commit_position);
  CHECK(again.parts[1].page_events == 1 && again.parts[1].version == first.parts[1].version);

  /* Snapshots are decided on at once, and confirmed if the decision has no events. */
  Transfer saved = {start.command, {first.parts[0], first.parts[1]}};
  OK(transfer_step(w, &saved, "r2fab", NULL));
  CHECK(saved.command.flags == KMB_COMMAND_DECIDE);
  Transfer stale = saved;
  Transfer declined = saved;
  OK(transfer_step(w, &declined, "r2fab", NULL));
  CHECK(declined.command.flags & KMB_COMMAND_DECLINED);
  OK(transfer_step(w, &saved, "r2fab", "xy"));
  CHECK((saved.command.flags & KMB_COMMAND_COMMITTED) && saved.parts[0].event_count == 2);
  OK(transfer_step(w, &stale, "r3fab", NULL));
  CHECK((stale.command.flags & KMB_COMMAND_DECIDE) && stale.parts[0].page_events == 1);
}

/* The second of two competing commands loads again, a repeated request returns the position of its
 * first commit, and bad arguments are rejected. */
void test_aggregates(const Backend *backend) {
  both_ways(backend, commands);
  both_ways(backend, repeats);
  both_ways(backend, bad_transfers);
  both_ways(backend, transfers);
}
