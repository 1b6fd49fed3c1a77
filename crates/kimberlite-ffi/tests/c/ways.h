/* Functions that have a blocking and a submitted form, so that one test serves for both. */
#ifndef KIMBERLITE_TEST_WAYS_H
#define KIMBERLITE_TEST_WAYS_H

#include "harness.h"

/* Who calls, and by which form. */
typedef struct {
  KmbClient *client;
  KmbQueue *queue;
  int is_submitted;
  const KmbCallOptions *call;
} Way;

/* Runs a test by each form, with a client and a queue of its own, which it must leave empty. */
void both_ways(const Backend *backend, void (*test)(Way way));

/* The way with another client, or another queue. */
Way by_client(Way way, KmbClient *client);
Way by_queue(Way way, KmbQueue *queue);

/* A name that the other way does not use; valid until the next call. */
const char *own_name(Way way, const char *name);

/* The arguments of kmb_transact_with. */
typedef struct {
  const KmbStreamPart *parts;
  size_t append_count, unchanged_count;
  const char *data;
  size_t data_len;
  const uint32_t *lens;
  uint32_t attributes;
  uint64_t producer_id, sequence;
} Transaction;

/* Each waits for the outcome, and gives it as the blocking form does. */
KmbError transact(Way way, Transaction t, KmbTransacted **out, KmbDetail **detail);
KmbError invoke(Way way, uint32_t number, const uint8_t *data, size_t len, KmbRecord **out,
                KmbDetail **detail);
KmbError read_filtered(Way way, uint64_t stream_id, uint64_t from, const KmbFilter *filter,
                       uint64_t max_events, KmbPage **out, KmbDetail **detail);
KmbError subscribe_filtered(Way way, uint64_t stream_id, uint64_t from, const KmbFilter *filter,
                            KmbSubscription **out, KmbDetail **detail);
KmbError follow(Way way, const KmbPlace *from, const KmbFilter *filter, KmbSubscription **out,
                KmbDetail **detail);
KmbError open_reader(Way way, const char *name, size_t name_len, uint64_t from,
                     const KmbFilter *filter, KmbSubscription **out, KmbDetail **detail);
KmbError commit(Way way, KmbSubscription *reader, const KmbPlace *place, KmbDetail **detail);
KmbError list_readers(Way way, KmbReaderList **out, KmbDetail **detail);
KmbError delete_reader(Way way, const char *name, size_t name_len, KmbDetail **detail);

/* Appends an event for each letter, which is its data and its type. */
KmbAppended append_typed(KmbClient *client, uint64_t stream_id, const char *letters);

/* The filter of the streams whose names begin so. */
KmbFilter with_prefix(const char *prefix);

/* What kmb_page_origins says of one event. */
typedef struct {
  char data;
  KmbPlace after;
  char stream[64], written_by[64], acting_for[64], purpose[64];
} Origin;

/* Takes the origins of a page that has so many events, and frees it. */
void take_page(KmbPage *page, Origin *origins, size_t count);
/* The same for the next events of a subscription, however they fall into pages. */
void take_events(KmbSubscription *subscription, Origin *origins, size_t count);

#endif
