/* The C ABI's benchmark program; it has the commands of src/bin/throughput.rs. */

#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "kimberlite-ffi.h"

enum { BATCH = 1000, EVENT_BYTES = 100, PAGE = 10000, MAX_COUNT = 1000000 };
enum { TEXT_BYTES = 24 };

typedef struct {
    uint8_t data[EVENT_BYTES];
    char type[TEXT_BYTES];
    char subject[TEXT_BYTES];
} Event;

/* A client, a stream, and the events to append. */
typedef struct {
    KmbClient *client;
    uint64_t stream;
    char name[64];
    Event events[BATCH];
} Work;

static Work work;
static double micros[MAX_COUNT];
/* Values that were read are stored here, so that the compiler cannot remove the reads. */
volatile int64_t seen;

static double seconds_now(void) {
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return (double)now.tv_sec + (double)now.tv_nsec / 1e9;
}

static void require(KmbError error) {
    if (error != KMB_OK) {
        fprintf(stderr, "%s\n", kmb_error_message(error));
        exit(1);
    }
}

static void open_client(const char *address, const char *token, const char *stream) {
    KmbError error;
    kmb_client_disconnect(work.client);
    if (strcmp(token, "-") == 0) token = NULL;
    work.client = kmb_client_connect(&address, 1, 1, token, &error);
    require(error);
    require(kmb_stream_create(work.client, stream, strlen(stream), KMB_DATA_CLASS_NON_PHI, 0, NULL,
                              &work.stream, NULL));
    snprintf(work.name, sizeof work.name, "%s", stream);
    for (int i = 0; i < BATCH; i++) {
        snprintf(work.events[i].type, TEXT_BYTES, "visit.recorded");
        snprintf(work.events[i].subject, TEXT_BYTES, "patient/%d", i);
    }
}

/* Copies a string to `end` and stores its length; returns the new end. */
static uint8_t *pack_text(uint8_t *end, const char *text, uint32_t *len) {
    uint8_t *next = (uint8_t *)stpcpy((char *)end, text);
    *len = (uint32_t)(next - end);
    return next;
}

/* Packs the first `count` events into columns and appends them. */
static void append_some(size_t count, int typed) {
    KmbAppendOptions options = {.size = sizeof options};
    KmbAppended appended;
    uint8_t *packed = malloc(count * sizeof(Event)), *end = packed;
    uint32_t lens[3 * BATCH], *len = lens;
    if (packed == NULL) exit(1);
    for (size_t i = 0; i < count; i++, end += EVENT_BYTES) {
        memcpy(end, work.events[i].data, EVENT_BYTES);
        *len++ = EVENT_BYTES;
    }
    if (typed) {
        options.attributes = 1 << KMB_ATTRIBUTE_TYPE | 1 << KMB_ATTRIBUTE_SUBJECT;
        for (size_t i = 0; i < count; i++) end = pack_text(end, work.events[i].type, len++);
        for (size_t i = 0; i < count; i++) end = pack_text(end, work.events[i].subject, len++);
    }
    require(kmb_stream_append(work.client, work.stream, packed, (size_t)(end - packed), lens,
                              count, &options, NULL, &appended, NULL));
    free(packed);
}

static size_t append_batches(size_t batches, int typed) {
    for (size_t i = 0; i < batches; i++) append_some(BATCH, typed);
    return batches * BATCH;
}

/* Reads the stream in pages of 10,000. With `hold`, they stay allocated until the program exits. */
static size_t pages(int hold) {
    KmbReadOptions options = {.size = sizeof options, .max_events = PAGE};
    KmbReader *reader;
    KmbPage *page;
    size_t events = 0;
    require(kmb_reader_open(work.client, work.stream, &options, NULL, &reader, NULL));
    for (;;) {
        require(kmb_reader_next(reader, &page, NULL));
        if (page == NULL) break;
        events += page->data_len / EVENT_BYTES;
        if (!hold) kmb_page_free(page);
    }
    require(kmb_reader_close(reader, NULL));
    return events;
}

/* Reads the stream by SQL and visits every cell. */
static size_t query(void) {
    char sql[128];
    snprintf(sql, sizeof sql, "SELECT id, timestamp, data FROM %s", work.name);
    KmbCursor *cursor;
    KmbQueryResult *result;
    size_t rows = 0;
    require(kmb_query_cursor(work.client, sql, strlen(sql), NULL, 0, KMB_AT_NOW, 0, NULL, &cursor,
                             NULL));
    for (;;) {
        require(kmb_cursor_next(cursor, &result, NULL));
        if (result == NULL) break;
        for (size_t row = 0; row < result->row_count; row++) {
            int64_t id, timestamp;
            const uint8_t *data;
            size_t data_len;
            require(kmb_query_result_get_i64(result, row, 0, &id));
            require(kmb_query_result_get_i64(result, row, 1, &timestamp));
            require(kmb_query_result_get_bytes(result, row, 2, &data, &data_len, NULL));
            seen = id + timestamp + (int64_t)data_len;
        }
        rows += result->row_count;
        kmb_query_result_free(result);
    }
    require(kmb_cursor_close(cursor, NULL));
    return rows;
}

static void read_one(void) {
    KmbReadOptions options = {.size = sizeof options, .max_events = 1};
    KmbPage *page;
    require(kmb_stream_read(work.client, work.stream, &options, NULL, &page, NULL));
    kmb_page_free(page);
}

static int by_size(const void *left, const void *right) {
    double a = *(const double *)left, b = *(const double *)right;
    return (a > b) - (a < b);
}

static void latency(const char *what, int count) {
    int is_append = strcmp(what, "append") == 0;
    if (count < 1 || count > MAX_COUNT) exit(2);
    for (int i = -count / 10; i < count; i++) {
        double start = seconds_now();
        if (is_append) {
            append_some(1, 0);
        } else {
            read_one();
        }
        if (i >= 0) micros[i] = (seconds_now() - start) * 1e6;
    }
    qsort(micros, (size_t)count, sizeof *micros, by_size);
    printf("%.3f %.3f\n", micros[(count - 1) / 2], micros[(count - 1) * 99L / 100]);
}

/* Returns the number of events that a command has appended or read. */
static size_t transfer(const char *line) {
    size_t batches;
    if (sscanf(line, "append %zu", &batches) == 1) return append_batches(batches, 0);
    if (sscanf(line, "typed %zu", &batches) == 1) return append_batches(batches, 1);
    if (strcmp(line, "pages\n") == 0 || strcmp(line, "zero\n") == 0) return pages(0);
    if (strcmp(line, "query\n") == 0) return query();
    fprintf(stderr, "unknown command: %s", line);
    exit(2);
}

static void *caller(void *line) { return (void *)(uintptr_t)transfer(line); }

static size_t four_callers(char *line) {
    pthread_t threads[4];
    size_t done = 0;
    for (int i = 0; i < 4; i++) {
        if (pthread_create(&threads[i], NULL, caller, line) != 0) exit(1);
    }
    for (int i = 0; i < 4; i++) {
        void *events;
        if (pthread_join(threads[i], &events) != 0) exit(1);
        done += (uintptr_t)events;
    }
    return done;
}

int main(void) {
    char line[512], what[64], address[128], token[128], stream[64];
    int count;
    while (fgets(line, sizeof line, stdin) != NULL) {
        double start = seconds_now();
        size_t done = 0;
        if (sscanf(line, "open %127s %127s %63s", address, token, stream) == 3) {
            open_client(address, token, stream);
            puts("0");
        } else if (strcmp(line, "hold\n") == 0) {
            printf("%zu\n", pages(1));
        } else if (sscanf(line, "latency %63s %d", what, &count) == 2) {
            latency(what, count);
        } else if (strncmp(line, "four ", 5) == 0) {
            done = four_callers(line + 5);
        } else {
            done = transfer(line);
        }
        if (done > 0) printf("%f\n", (double)done / (seconds_now() - start));
        fflush(stdout);
    }
    kmb_client_disconnect(work.client);
    return 0;
}
